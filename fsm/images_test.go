package fsm_test

import (
	"strings"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/repos"
)

// imaging draws a write of loaded images.
func (d draw) imaging() fsm.Body {
	digest := "sha256:" + strings.Repeat(d.of("a", "b"), 64)
	names := []string{d.of("localhost/web:1", "localhost/web:2")}
	put := &fsm.PutImage{Digest: digest, Names: names, Blobs: []images.Blob{{Digest: digest, Size: 1}}, NodeID: d.node(), Arch: d.of("amd64", "arm64")}
	built := *put
	built.Namespace, built.BuildID = "default", d.of("1", "2")
	pushed := &fsm.PutImage{
		Digest: digest, Names: names[:d.count(1)], Blobs: put.Blobs, NodeID: put.NodeID, Namespace: "default", Repositories: []string{d.of("a", "b")},
	}
	if d.yes() {
		pushed.Pushed = &images.Pushed{MediaType: "manifest"}
	}
	if d.yes() {
		digest = pushed.Key()
	}
	bodies := []fsm.Body{
		pushed,
		put,
		put,
		&built,
		&fsm.PutSource{Source: repos.Source{Namespace: "default", App: d.of("a", "b")}, Delete: d.yes()},
		&fsm.PutApp{App: apps.Definition{Namespace: "default", Name: d.of("a", "b")}},
		&fsm.DeleteApp{Namespace: "default", Name: d.of("a", "b")},
		&fsm.PutBuild{Build: builds.Build{Namespace: "default", ID: built.BuildID, Status: d.of(builds.Running, builds.Failed)}},
		&fsm.TrackImage{Digest: digest, AddHolder: d.node(), SavedTo: new(d.of("", "/b"))},
		&fsm.TrackImage{Digest: digest, DropHolder: d.node(), Problem: new(d.of("", "full"))},
		&fsm.RemoveImage{Digest: digest, Names: names, Erase: d.yes()},
	}
	return bodies[d.count(len(bodies)-1)]
}
