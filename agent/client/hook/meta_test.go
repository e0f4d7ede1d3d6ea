package hook

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestMetaNamesMeta(t *testing.T) {
	b := build(t)
	b.Job.Meta = map[string]string{"a": "${NOMAD_META_z}/a", "z": "${NOMAD_META_HOST}:80", "path": "/bin", "loop": "${NOMAD_META_loop}"}
	b.Task.Meta = map[string]string{"host": "${NOMAD_TASK_NAME}", "path": "${NOMAD_META_path}:/opt", "kept": "$${NOMAD_META_z}", "copy": "${NOMAD_META_kept}"}
	e := NewEnv(b)
	for key, want := range map[string]string{"a": "app:80/a", "path": "/bin:/opt", "loop": "${NOMAD_META_loop}", "copy": "${NOMAD_META_z}"} {
		if got := e.task["NOMAD_META_"+key]; got != want {
			t.Errorf("%s = %q, want %q", key, got, want)
		}
	}
}

func TestOptionalMetaIsEmpty(t *testing.T) {
	b := build(t)
	b.Job.ParameterizedJob, b.Job.Meta = &model.ParameterizedJobConfig{MetaOptional: []string{"size", "mode"}}, map[string]string{"mode": "fast"}
	e := NewEnv(b)
	if size, isSet := e.task["NOMAD_META_size"]; !isSet || size != "" || e.task["NOMAD_META_mode"] != "fast" {
		t.Errorf("the task has %v", e.task)
	}
}

func TestMetaGrowthIsBounded(t *testing.T) {
	b := build(t)
	b.Task.Meta = map[string]string{"k0": "x"}
	for n := range 60 {
		b.Task.Meta[fmt.Sprint("k", n+1)] = strings.Repeat(fmt.Sprintf("${NOMAD_META_k%d}", n), 2)
	}
	env := NewEnv(b)
	if size := len(env.task["NOMAD_META_k60"]); size > maxGrowth || env.Err() != errGrowth {
		t.Error(size, env.Err())
	}
}

func TestInterpolationGrowthIsRefused(t *testing.T) {
	many := strings.Repeat("${NOMAD_META_large}", 50_000) // 5 GB
	places := map[string]func(*Build){
		"env":      func(b *Build) { b.Task.Env = map[string]string{"A": many} },
		"env name": func(b *Build) { b.Task.Env = map[string]string{many: "a"} },
		"user":     func(b *Build) { b.Task.User = many },
		"through env": func(b *Build) {
			b.Task.Env = map[string]string{"A": "${NOMAD_META_large}"}
			b.Task.Artifacts = []*model.TaskArtifact{{GetterSource: strings.Repeat("${A}", 50_000)}}
		},
		"tags": func(b *Build) { b.Group.Services = []*model.Service{{Tags: []string{many}}} },
		"script": func(b *Build) {
			b.Task.Templates = []*model.Template{{ChangeScript: &model.ChangeScript{Args: []string{many}}}}
		},
	}
	for name, place := range places {
		b := build(t)
		b.Task.Meta = map[string]string{"large": strings.Repeat("x", 100_000)}
		b.Task.Templates = []*model.Template{{EmbeddedTmpl: many}} // its text is not interpolated
		if err := NewEnv(b).Err(); err != nil {
			t.Fatal(err)
		}
		place(b)
		if err := environment(t.Context(), b); err != errGrowth {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestPayloadDirectoriesIgnoreTheUmask(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	defer syscall.Umask(syscall.Umask(0o077))
	if err := makeReadable(root, "a/b"); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"a", "a/b"} {
		if info, err := os.Stat(filepath.Join(root.Name(), dir)); err != nil || info.Mode().Perm() != 0o755 {
			t.Errorf("%s: %v %v", dir, info.Mode(), err)
		}
	}
}
