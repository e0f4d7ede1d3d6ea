package image

import (
	"archive/tar"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// stocked returns a store with images named "1", "2", ... that share a layer.
func stocked(t *testing.T, o Options, n int) (*Store, []*Image) {
	t.Helper()
	h := newHub(t, nil)
	s := open(t, o)
	base := tarOf(t, file{name: "base", body: "12345"})
	var images []*Image
	for i := range n {
		tag := string(rune('1' + i))
		ref := h.push(t, "web", tag, build(t, packings["gzip"], nil, base, tarOf(t, file{name: "own", body: "own " + tag})))
		img, err := s.Pull(t.Context(), Request{Ref: ref}, nil)
		if err != nil {
			t.Fatal(err)
		}
		images = append(images, img)
	}
	return s, images
}

func layersOf(t *testing.T, s *Store) int {
	t.Helper()
	list, err := os.ReadDir(s.path("layers"))
	if err != nil {
		t.Fatal(err)
	}
	return len(list)
}

func TestPrune(t *testing.T) {
	s, images := stocked(t, Options{}, 3)
	if err := s.Use(images[0].Digest, "task"); err != nil {
		t.Fatal(err)
	}
	if _, _, err := s.Prune([]string{images[0].Digest}, 0); err == nil || !strings.Contains(err.Error(), "is used by task") {
		t.Errorf("an image in use: %v", err)
	}
	if _, _, err := s.Prune([]string{"gone"}, 0); !errors.Is(err, ErrNotFound) {
		t.Errorf("an unknown image: %v", err)
	}
	if removed, freed, err := s.Prune(nil, time.Hour); err != nil || len(removed) != 0 || freed != 0 {
		t.Errorf("what was just used: %v, %d, %v", removed, freed, err)
	}
	removed, freed, err := s.Prune([]string{images[1].Names[0]}, 0)
	if err != nil || len(removed) != 1 || removed[0].Digest != images[1].Digest || freed != 5 {
		t.Errorf("one by name: %v, %d, %v", removed, freed, err)
	}
	removed, freed, err = s.Prune(nil, 0)
	if err != nil || len(removed) != 1 || freed != 5 || layersOf(t, s) != 2 {
		t.Errorf("the rest: %v, %d, %v", removed, freed, err)
	}
	if err := s.Release("task"); err != nil {
		t.Fatal(err)
	}
	if removed, freed, err = s.Prune(nil, 0); err != nil || len(removed) != 1 || freed != 10 || layersOf(t, s) != 0 {
		t.Errorf("the last: %v, %d, %v", removed, freed, err)
	}
	if list, err := s.List(); err != nil || len(list) != 0 {
		t.Errorf("%v, %v", list, err)
	}
}

// TestUsedBeforeBoot checks that an image that was in use before a reboot is kept for the task's restart.
func TestUsedBeforeBoot(t *testing.T) {
	dir := t.TempDir()
	s, images := stocked(t, Options{Dir: dir}, 2)
	if err := s.Use(images[0].Digest, "task"); err != nil {
		t.Fatal(err)
	}
	s.background.Wait()
	long := time.Now().Add(-100 * time.Hour)
	for _, img := range images {
		if err := os.Chtimes(s.recordPath(img.Digest), long, long); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Rename(s.path("users", s.boot), s.path("users", "earlier")); err != nil {
		t.Fatal(err)
	}
	next := open(t, Options{Dir: dir})
	if err := next.collect(Policy{UnusedFor: 72 * time.Hour, DiskPercent: 100}); err != nil {
		t.Fatal(err)
	}
	if list, err := next.List(); err != nil || len(list) != 1 || list[0].Digest != images[0].Digest || len(list[0].Users) != 0 {
		t.Errorf("%v, %v", list, err)
	}
}

// TestCollect checks that long unused images are removed, and that on a full disk the oldest ones are removed
// until there is space.
func TestCollect(t *testing.T) {
	s, images := stocked(t, Options{}, 4)
	for i, age := range []time.Duration{100 * time.Hour, 3 * time.Hour, 2 * time.Hour, time.Minute} {
		s.images[images[i].Digest].use.last = time.Now().Add(-age)
	}
	s.budget.disk = func() (disk, error) { // each image is a tenth of the disk
		n := int64(len(s.images))
		return disk{size: 100, used: 62 + 10*n, free: 38 - 10*n}, nil
	}
	if err := s.collect(Policy{UnusedFor: 72 * time.Hour, DiskPercent: 85}); err != nil {
		t.Fatal(err)
	}
	var left []string
	for _, img := range images {
		if _, err := s.Find(img.Digest); err == nil {
			left = append(left, img.Names[0][len(img.Names[0])-1:])
		}
	}
	if !slices.Equal(left, []string{"3", "4"}) {
		t.Errorf("%v are left", left)
	}
	if err := s.collect(Policy{UnusedFor: 72 * time.Hour, DiskPercent: 1}); err != nil {
		t.Fatal(err)
	}
	if list, err := s.List(); err != nil || len(list) != 1 || list[0].Digest != images[3].Digest {
		t.Errorf("what was just pulled is spared: %v, %v", list, err)
	}
}

// TestCrash checks that after a crash of the process or the machine, every image is either complete or removed.
func TestCrash(t *testing.T) {
	dir := t.TempDir()
	s, images := stocked(t, Options{Dir: dir}, 2)
	long := strings.Repeat("ä/", 150)
	for _, user := range []string{"task", long, "gone"} {
		if err := s.Use(images[1].Digest, user); err != nil {
			t.Fatal(err)
		}
		if err := s.Use(images[0].Digest, user); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.Release("gone"); err != nil {
		t.Fatal(err)
	}
	s.background.Wait()
	// The second image had not reached the disk; a layer is half unpacked, another one has no image.
	r := *s.images[images[1].Digest]
	r.Boot = "earlier"
	if err := s.write(s.recordPath(r.Digest), &r, true); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"tmp/old/layer-1/fs/a":   "half",
		"layers/lost/layer.json": `{"Size": 1, "Boot": "earlier"}`,
		"layers/kept/layer.json": `{"Size": 1, "Boot": "` + s.boot + `"}`,
		"images/0123.json":       "{",
		"users/earlier/0123":     "",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	next := open(t, Options{Dir: dir})
	if img, err := next.Find(images[0].Digest); err != nil || !slices.Equal(img.Users, []string{"task", long}) {
		t.Errorf("the whole image: %+v, %v", img, err)
	}
	if _, err := next.Find(images[1].Digest); !errors.Is(err, ErrNotFound) {
		t.Errorf("the image of an earlier boot: %v", err)
	}
	for name, there := range map[string]bool{"tmp/old": false, "layers/lost": false, "layers/kept": true,
		"images/0123.json": false, "users/earlier": false, "tmp/" + filepath.Base(s.tmp): true} {
		if _, err := os.Stat(filepath.Join(dir, name)); (err == nil) != there {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestNotRoot checks that an unprivileged user can store images, and owns all their files.
func TestNotRoot(t *testing.T) {
	const user, dirEnv = 12345, "STEPPE_IMAGE_TEST_DIR"
	if dir := os.Getenv(dirEnv); dir != "" {
		s := open(t, Options{Dir: dir})
		layer := tarOf(t, file{name: "d", kind: tar.TypeDir, mode: 0o555}, file{name: "d/a", body: "one", mode: 0o4711},
			file{name: "null", kind: tar.TypeChar}, file{name: "d/.wh.b"}, file{name: "d/.wh..wh..opq"})
		ref := newHub(t, nil).push(t, "web", "1", build(t, packings["gzip"], nil, layer))
		if _, err := s.Pull(t.Context(), Request{Ref: ref}, nil); err != nil {
			t.Fatal(err)
		}
		if removed, _, err := s.Prune(nil, 0); err != nil || len(removed) != 1 {
			t.Errorf("%v, %v", removed, err)
		}
		return
	}
	if os.Getuid() != 0 {
		t.Skip("becomes another user")
	}
	dir, err := os.MkdirTemp("", "steppe-image-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := errors.Join(os.Chown(dir, user, user), os.Chmod(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	again(t, user, dirEnv+"="+dir, dir)
}
