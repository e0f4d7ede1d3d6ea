package compose

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/confine"
)

func TestConfined(t *testing.T) {
	const service = "services: {a: {image: inner}}"
	top := t.TempDir()
	for name, text := range map[string]string{
		"out/env": "A=MARKER", "out/a.yaml": "services: {a: {image: MARKER}}",
		"in/a.yaml": service, "in/env": "A=inner", "in/linked/a.yaml": "services: {a: {image: $A}}",
		"in/sub/a.yaml":    "services: {a: {extends: {file: ../a.yaml, service: a}}}",
		"in/sub/deep.yaml": "include: [{path: ../linked/a.yaml, env_file: ../../out/env}]",
		"in/sub/var.yaml":  "services: {a: {extends: {file: '${FILE:-a.yaml}', service: a}}}", "in/sub/file.env": "FILE=../../out/a.yaml",
	} {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(top, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(top, name), []byte(text), 0o600))
	}
	t.Chdir(top + "/in")
	must(t, os.Symlink("../out", "link"))
	must(t, os.Symlink("../../out/env", "linked/.env"))
	t.Setenv(confine.Variable, top+"/in")
	read := func(text string) string {
		must(t, os.WriteFile("compose.yaml", []byte(text), 0o600))
		return outcome(t, convert.Options{}, "compose.yaml")
	}
	for _, text := range []string{
		"services: {a: {image: a, env_file: ../out/env}}",
		"services: {a: {image: a, env_file: [{path: link/env, required: false}]}}",
		"services: {a: {image: a, label_file: ../out/env}}",
		"services: {a: {image: a, volumes: ['../out/env:/env:ro']}}",
		"services: {a: {image: a, volumes: ['./link:/out:ro']}}",
		"{services: {a: {image: a, secrets: [s]}}, secrets: {s: {file: " + top + "/out/env}}}",
		"{services: {a: {image: a, configs: [c]}}, configs: {c: {file: link/env}}}",
		"services: {a: {extends: {file: ../out/a.yaml, service: a}}}",
		"include: [link/a.yaml]",
		"include: [linked/a.yaml]",
		"include: [sub/deep.yaml]",
		"include: [{path: a.yaml, project_directory: ../out}]",
		"include: [{path: a.yaml, ENV_FILE: [../out/env]}]",
		"include: [{path: sub/var.yaml, env_file: sub/file.env}]",
	} {
		got := read(text)
		if strings.Contains(got, "MARKER") || !strings.Contains(got, "steppe mcp") {
			t.Errorf("%s is not refused:\n%s", text, got)
		}
	}
	for _, text := range []string{
		"services: {a: {image: a, env_file: env, label_file: env}}", "include: [sub/a.yaml]", "include: [{path: a.yaml, project_directory: ., env_file: env}]",
	} {
		if got := read(text); !strings.Contains(got, "inner") || strings.Contains(got, "steppe mcp") {
			t.Errorf("%s is refused:\n%s", text, got)
		}
	}
}
