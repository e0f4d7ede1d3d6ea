package objects

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/trash"
)

func TestAServiceThatComesBackSharesNoAddress(t *testing.T) {
	service := func(id, project, path string) *msg.JobRegisterRequest {
		r := routedJob(id, id, bridge, &model.Route{Hosts: []string{"a.test"}, Path: path, Weight: routing.UsualWeight})
		r.Job.Meta = map[string]string{model.MetaSet: "default/" + project, model.MetaSearch: project + "_default"}
		r.EnforceIndex = false
		return &r
	}
	ways := map[string]func(w *world) error{
		"run": func(w *world) error {
			_, err := msg.JobRegister.Call(w.ctx, w.call, service("web", "x", "/"))
			return err
		},
		"revert": func(w *world) error {
			_, err := msg.JobRevert.Call(w.ctx, w.call, &msg.JobRevertRequest{JobID: "web"})
			return err
		},
		"apply": func(w *world) error {
			_, err := w.Write(w.ctx, &msg.ObjectsWriteRequest{Jobs: []msg.JobRegisterRequest{*service("web", "x", "/")}})
			return err
		},
		"undo": func(w *world) error {
			_, err := msg.TrashUndo.Call(w.ctx, w.call, &msg.TrashRequest{Noun: trash.Job, Name: "web"})
			return err
		},
	}
	for way, comeBack := range ways {
		for _, meanwhile := range []struct{ project, path, want string }{
			{"y", "/", "the app y has taken a.test/"},
			{"y", "/other", "<nil>"},
			{"x", "/", "<nil>"}, // a host moves between the services of one project
		} {
			w := newWorld(t)
			mustRun := func(r *msg.JobRegisterRequest) {
				if _, err := msg.JobRegister.Call(w.ctx, w.call, r); err != nil {
					t.Fatal(err)
				}
			}
			mustRun(service("web", "x", "/"))
			if _, err := msg.JobDeregister.Call(w.ctx, w.call, &msg.JobDeregisterRequest{JobID: "web", Purge: way == "undo"}); err != nil {
				t.Fatal(err)
			}
			mustRun(service("next", meanwhile.project, meanwhile.path))
			if err := comeBack(w); !strings.Contains(fmt.Sprint(err), meanwhile.want) {
				t.Errorf("%s after %s has taken %s: got %v, want %s", way, meanwhile.project, meanwhile.path, err, meanwhile.want)
			}
		}
	}
}
