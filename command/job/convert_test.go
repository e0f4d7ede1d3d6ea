package job

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestComposeFileVariable(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"compose.yaml":          "services: {web: {image: 'nginx:${TAG}', hostname: base}}",
		"compose.override.yaml": "services: {web: {hostname: dev}}",
		"prod.yaml":             "services: {web: {hostname: prod}}",
		"sub/other.yaml":        "services: {web: {image: 'other:${TAG}'}}",
		".env":                  "COMPOSE_FILE=compose.yaml:prod.yaml\nTAG=7",
	} {
		os.Mkdir(filepath.Dir(name), 0o700)
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ files, separator, want string }{
		{"", "", `"prod"`}, {"compose.yaml", "", `"base"`}, {"prod.yaml,compose.yaml", ",", `"base"`},
		{"compose.yaml", "", "COMPOSE_FILE=compose.yaml is set in the shell"}, {"sub/other.yaml", "", `"other:7"`}, {"absent.yaml", "", "COMPOSE_FILE: "},
	} {
		t.Setenv("COMPOSE_PATH_SEPARATOR", c.separator)
		t.Setenv("COMPOSE_FILE", c.files)
		if c.files == "" {
			os.Unsetenv("COMPOSE_FILE")
		}
		var out strings.Builder
		Convert.Run([]string{"-address", "unix:///nonexistent", "."}, strings.NewReader(""), &out, &out)
		if !strings.Contains(out.String(), c.want) {
			t.Errorf("COMPOSE_FILE=%s: no %s in:\n%s", c.files, c.want, &out)
		}
	}
}
