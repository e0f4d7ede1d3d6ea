package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/trash"
)

var shopDigest = "sha256:" + strings.Repeat("a", 64)

// newShop has what steppe deploy stores for an app with two jobs, and a variable and a name of its image that users have made.
func newShop(t *testing.T) *machine {
	m := newMachine(t)
	build := builds.Build{Namespace: "default", ID: "b", Name: "localhost/shop:built", Status: builds.Running}
	m.must(&fsm.FeatureLevel{Level: levelOperations}, &fsm.PutBuild{Build: build})
	m.must(&fsm.PutImage{Digest: shopDigest, Names: []string{build.Name, "localhost/shop:mine"}, Blobs: []images.Blob{{Digest: shopDigest}},
		NodeID: "node1", Namespace: "default", BuildID: "b"})
	build.Status = builds.Complete
	m.must(&fsm.PutBuild{Build: build})
	for _, path := range strings.Fields("compose/secrets/shop compose/shop/generated compose/shop/secrets/key steppe/projects/shop steppe/sets/shop") {
		m.must(&fsm.PutVariable{Namespace: "default", Path: path, Data: []byte("x")})
	}
	for _, id := range []string{"shop", "shop-mail"} {
		job := shopJob(id)
		job.Meta = map[string]string{model.MetaSet: "shop", model.MetaSearch: "shop_default"}
		m.must(&fsm.RegisterJob{Job: job})
	}
	return m
}

func shopJob(id string) *model.Job {
	job := testJob(id, 1)
	task := job.TaskGroups[0].Tasks[0]
	task.Driver, task.Config = "docker", map[string]any{"image": "localhost/shop@" + shopDigest}
	task.Templates = []*model.Template{{EmbeddedTmpl: `{{ nomadVar "compose/shop/secrets/key" }}`}}
	return job
}

func (m *machine) emptyTrash() {
	m.must(&fsm.EraseTrash{Items: seq.Map(slices.Collect(m.snap().Trash("default")), func(item *trash.Item) trash.Ref { return item.Ref })})
}

func (m *machine) remains() string {
	all := seq.Map(slices.Collect(m.snap().Variables(state.Range{})), func(v *model.SealedVariable) string { return v.Path })
	for b := range m.snap().Builds(state.Range{}) {
		all = append(all, "build "+b.ID)
	}
	return strings.Join(append(all, m.snap().Image(shopDigest).PresentNames()...), " ")
}

func (m *machine) expectRemains(when, want string) {
	m.t.Helper()
	if got := m.remains(); got != want {
		m.t.Errorf("%s: got %q, want %q", when, got, want)
	}
}

func deleteJob(id string, forever bool) fsm.Body {
	return &fsm.DeregisterJob{Namespace: "default", ID: id, Purge: true, Forever: forever}
}

func TestAppsRemainsGoWithItsLastJob(t *testing.T) {
	for _, forever := range []bool{false, true} {
		m := newShop(t)
		all := m.remains()
		m.must(deleteJob("shop-mail", forever))
		m.emptyTrash()
		m.expectRemains("with one job left", all)
		m.must(deleteJob("shop", forever))
		if !forever {
			m.expectRemains("while it is in the trash", all)
			m.emptyTrash()
		}
		m.expectRemains("at the end", "compose/secrets/shop localhost/shop:mine")
	}
}

func TestAppsRemainsStayForOtherJobsAndVolumes(t *testing.T) {
	m := newShop(t)
	m.must(&fsm.RegisterJob{Job: shopJob("other")}, &fsm.PutVolume{Volume: model.HostVolume{ID: "v", Namespace: "default", Name: "shop_data", NodeID: "n"}})
	m.must(deleteJob("shop-mail", true), deleteJob("shop", true), &fsm.TrashVolume{ID: "v"})
	const image = " build b localhost/shop:built localhost/shop:mine"
	m.expectRemains("with its volume", "compose/secrets/shop compose/shop/generated compose/shop/secrets/key steppe/projects/shop"+image)
	m.emptyTrash()
	m.must(&fsm.EraseTrash{Volumes: []string{"v"}})
	m.expectRemains("without it", "compose/secrets/shop compose/shop/secrets/key"+image)
}
