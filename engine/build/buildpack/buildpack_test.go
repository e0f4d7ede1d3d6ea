package buildpack

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/model/builds"
)

const metadata = `{"stack": {"runImage": {"image": "run", "mirrors": ["mirror"]}}, "lifecycle": {"apis": {"platform": {"supported": ["0.11", "0.13"]}}},
	"buildpacks": [{"id": "a/node", "version": "1"}, {"id": "a/go", "version": "1"}, {"id": "a/go", "version": "2"}]}`

func builderImage(changed map[string]string) *v1.ConfigFile {
	labels := map[string]string{
		"io.buildpacks.builder.metadata": metadata,
		"io.buildpacks.buildpack.order":  `[{"group": [{"id": "a/node", "optional": true}]}, {"group": [{"id": "a/go", "version": "2"}]}]`,
	}
	maps.Copy(labels, changed)
	return &v1.ConfigFile{Config: v1.Config{Labels: labels, Env: []string{"CNB_USER_ID=1001", "CNB_GROUP_ID=1000"}}}
}

func plan(t *testing.T, r Request) (*Plan, error) {
	b, err := ReadBuilder("builder", builderImage(nil))
	if err != nil {
		t.Fatal(err)
	}
	r.PreviousStage = dockerfile.NoStage
	return b.Plan(r)
}

func TestUnusableBuildersAreRefused(t *testing.T) {
	for want, labels := range map[string]map[string]string{
		"is no builder":      {"io.buildpacks.builder.metadata": ""},
		"the label":          {"io.buildpacks.buildpack.order": "{"},
		"image extensions":   {"io.buildpacks.buildpack.order-extensions": `[{"group": [{"id": "a"}]}]`},
		"lifecycle 0.17":     {"io.buildpacks.builder.metadata": strings.Replace(metadata, "0.13", "0.10", 1)},
		"names no run image": {"io.buildpacks.builder.metadata": strings.Replace(metadata, `"run"`, `""`, 1)},
	} {
		if _, err := ReadBuilder("builder", builderImage(labels)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestPlanAddsToEveryGroup(t *testing.T) {
	p, err := plan(t, Request{Variables: map[string]string{"TOKEN": "s3cret"}, Buildpacks: &builds.Buildpacks{
		Pre: []builds.Buildpack{{ID: "a/go", Version: "1"}}, Post: []builds.Buildpack{{ID: "me/last", Script: &builds.Script{API: "0.10", Inline: "ls"}}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for _, m := range p.Lifecycle.Mounts {
		files[m.Target] = m.Data
	}
	var got struct{ Order []group }
	pre, post := member{ID: "a/go", Version: "1"}, member{ID: "me/last", Version: "0.0.0"}
	want := []group{{[]member{pre, {"a/node", "1", true}, post}}, {[]member{pre, {"a/go", "2", false}, post}}}
	if _, err := toml.Decode(files[orderFile], &got); err != nil || !reflect.DeepEqual(got.Order, want) {
		t.Errorf("the order is %+v, %v", got, err)
	}
	if _, found := files[runDir]; !found || files["/platform/env/TOKEN"] != "s3cret" ||
		files["/cnb/buildpacks/me_last/0.0.0/bin/build"] != "#!/bin/sh\nls\n" {
		t.Errorf("the files are %q", files)
	}
	if run := p.Lifecycle; run.User != "1001:1000" || !slices.Contains(run.Env, "CNB_PLATFORM_API=0.13") || slices.Contains(run.Env, "TOKEN=s3cret") {
		t.Errorf("it runs as %s with %q", run.User, run.Env)
	}
}

func TestPlanRefusesWhatTheBuilderLacks(t *testing.T) {
	for want, b := range map[string]builds.Buildpack{
		"It has: a/go, a/node":     {ID: "a/php"},
		"as version 1 or 2":        {ID: "a/go"},
		"a/node as version 1":      {ID: "a/node", Version: "7"},
		"cannot be a buildpack's":  {ID: "a", Version: "../..", Dir: "own"},
		"is no packaged buildpack": {Image: "nginx"},
	} {
		_, err := plan(t, Request{
			Buildpacks: &builds.Buildpacks{Group: []builds.Buildpack{b}},
			Package:    func(string) (int, *v1.ConfigFile, error) { return 1, &v1.ConfigFile{}, nil },
		})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if _, err := plan(t, Request{Buildpacks: &builds.Buildpacks{}, Variables: map[string]string{"../../cnb/x": ""}}); err == nil {
		t.Error("a variable may name any file")
	}
}

func TestProcesses(t *testing.T) {
	got, err := Processes(&v1.ConfigFile{Config: v1.Config{Entrypoint: []string{"/cnb/process/web"}, Labels: map[string]string{
		"io.buildpacks.build.metadata": `{"processes": [
			{"type": "web", "command": ["bash", "-c"], "args": ["serve $PORT"], "direct": true, "buildpackID": "heroku/procfile"},
			{"type": "old", "command": "a && b", "working-dir": "/my dir"},
			{"type": "test", "command": ["check"], "exec-env": ["test"]}]}`,
	}}})
	want := []Process{
		{Type: "web", Entrypoint: "/cnb/process/web", Command: "bash -c 'serve $PORT'", Default: true, FromProcfile: true},
		{Type: "old", Entrypoint: "/cnb/process/old", Command: "cd '/my dir' && a && b"},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
}
