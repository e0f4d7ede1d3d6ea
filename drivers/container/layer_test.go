package container

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/plugins"
)

func TestKeptLayer(t *testing.T) {
	const script = "mkdir -p /made; echo run >>/made/file; touch /etc/passwd; wc -l </made/file"
	for name, newTask := range map[string]func(*testing.T, *Driver) *plugins.TaskConfig{
		"plain":          func(t *testing.T, d *Driver) *plugins.TaskConfig { return task(t, d, sh(script)) },
		"user namespace": func(t *testing.T, d *Driver) *plugins.TaskConfig { return mappedTask(t, d, script) },
	} {
		t.Run(name, func(t *testing.T) {
			d := newDriver(t, nil)
			c := newTask(t, d)
			if err := os.Mkdir(filepath.Join(tasks.TaskDir(c), tasks.KeptLayer), 0o700); err != nil {
				t.Fatal(err)
			}
			want(t, d, c, "1")
			if err := d.DestroyTask(t.Context(), c.ID, true); err != nil {
				t.Fatal(err)
			}
			again := *c
			again.ID += "9"
			want(t, d, &again, "1", "2")

			layer := tasks.WritableLayer(tasks.TaskDir(c))
			if text, _ := os.ReadFile(layer + "/etc/passwd"); !strings.Contains(string(text), "root") {
				t.Errorf("a file with a new time has only %q in the layer", text)
			}
			for dir, fromImage := range map[string]bool{"/etc": true, "/made": false} {
				if _, err := unix.Getxattr(layer+dir, "trusted.overlay.origin", nil); (err == nil) != fromImage && name == "plain" {
					t.Errorf("the mark of the image at %s: %v", dir, err)
				}
			}
		})
	}
}
