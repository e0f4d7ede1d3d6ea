package unpack

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"
)

var long = time.Date(2001, 2, 3, 4, 5, 6, 7000, time.UTC)

// entries writes a tar from lines: "d name", "f name text", "s name target", "h name target",
// "c name" (a device), "p name" (a pipe).
func entries(t interface{ Fatal(...any) }, lines ...string) []byte {
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, line := range lines {
		f := append(strings.SplitN(line, " ", 3), "", "")
		h := &tar.Header{Name: f[1], Mode: 0o644, ModTime: long, Uid: os.Getuid(), Gid: os.Getgid(), Format: tar.FormatPAX}
		switch f[0] {
		case "d":
			h.Typeflag, h.Mode = tar.TypeDir, 0o755
		case "s":
			h.Typeflag, h.Linkname = tar.TypeSymlink, f[2]
		case "h":
			h.Typeflag, h.Linkname = tar.TypeLink, f[2]
		case "c":
			h.Typeflag = tar.TypeChar
			h.Devmajor = 1
			h.Devminor = 3
		case "p":
			h.Typeflag = tar.TypeFifo
		default:
			h.Typeflag, h.Size = tar.TypeReg, int64(len(f[2]))
		}
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		if h.Size > 0 {
			if _, err := w.Write([]byte(f[2])); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// list shows a tree: directories with a slash, links with their targets, files with their text.
func list(t interface{ Fatal(...any) }, dir string) []string {
	var out []string
	err := filepath.WalkDir(dir, func(p string, e fs.DirEntry, err error) error {
		if err != nil || p == dir {
			return err
		}
		name := strings.TrimPrefix(p, dir+"/")
		switch {
		case e.IsDir():
			name += "/"
		case e.Type()&fs.ModeSymlink != 0:
			to, err := os.Readlink(p)
			if err != nil {
				return err
			}
			name += " -> " + to
		case e.Type().IsRegular():
			data, err := os.ReadFile(p)
			if err != nil {
				return err
			}
			name += " " + string(data)
		}
		out = append(out, name)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func mkdir(t testing.TB, dir string) string {
	t.Helper()
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

// TestConfined checks that names and links that point outside resolve to the layer's root.
func TestConfined(t *testing.T) {
	for name, c := range map[string]struct{ in, want []string }{
		"dots":                {[]string{"f ../../a 1", "f b/../../../c 2", "f /d 3"}, []string{"a 1", "c 2", "d 3"}},
		"absolute link":       {[]string{"s l /", "f l/x 1"}, []string{"l -> /", "x 1"}},
		"relative link":       {[]string{"d a", "s a/l ../../../..", "f a/l/x 1"}, []string{"a/", "a/l -> ../../../..", "x 1"}},
		"link to outside":     {[]string{"s l OUTSIDE", "f l/x 1"}, []string{"OUTSIDE/x 1", "l -> OUTSIDE"}},
		"file over link":      {[]string{"s l OUTSIDE/canary", "f l 1"}, []string{"l 1"}},
		"directory over link": {[]string{"s l OUTSIDE", "d l", "f l/x 1"}, []string{"l/", "l/x 1"}},
		"link over directory": {[]string{"d l", "f l/y 0", "s l OUTSIDE", "f l/x 1"}, []string{"OUTSIDE/x 1", "l -> OUTSIDE"}},
		"same file again":     {[]string{"f a 1", "f a 22"}, []string{"a 22"}},
		"link chain":          {[]string{"s a b", "s b c", "d c", "f a/x 1"}, []string{"a -> b", "b -> c", "c/", "c/x 1"}},
		"hard link":           {[]string{"f a 1", "h b ../../a"}, []string{"a 1", "b 1"}},
		"link to itself":      {[]string{"f a 1", "h a a"}, []string{"a 1"}},
	} {
		t.Run(name, func(t *testing.T) {
			top := t.TempDir()
			outside, dir := mkdir(t, top+"/outside"), mkdir(t, top+"/layer")
			if err := os.WriteFile(outside+"/canary", []byte("lives"), 0o600); err != nil {
				t.Fatal(err)
			}
			for i := range c.in {
				c.in[i] = strings.ReplaceAll(c.in[i], "OUTSIDE", outside)
			}
			if _, err := Layer(t.Context(), dir, bytes.NewReader(entries(t, c.in...)), Limits{}); err != nil {
				t.Fatal(err)
			}
			got := slices.DeleteFunc(list(t, dir), func(l string) bool { // directories on the way to OUTSIDE
				return strings.HasSuffix(l, "/") && strings.HasPrefix(outside+"/", "/"+l)
			})
			for i := range got {
				got[i] = strings.ReplaceAll(strings.ReplaceAll(got[i], outside, "OUTSIDE"), outside[1:], "OUTSIDE")
			}
			slices.Sort(got)
			if !slices.Equal(got, c.want) {
				t.Errorf("%q, want %q", got, c.want)
			}
			if left := list(t, outside); !slices.Equal(left, []string{"canary lives"}) {
				t.Errorf("outside there is %q", left)
			}
		})
	}
}

// TestNothingOutside checks that no tar can change anything outside the layer's directory.
func TestNothingOutside(t *testing.T) {
	top := t.TempDir()
	outside := mkdir(t, top+"/outside")
	if err := os.WriteFile(outside+"/a", []byte("lives"), 0o640); err != nil {
		t.Fatal(err)
	}
	seen := func() string {
		var out strings.Builder
		for _, p := range []string{outside, outside + "/a", outside + "/b"} {
			var st unix.Stat_t
			err := unix.Lstat(p, &st)
			fmt.Fprintln(&out, p, err, st.Mode, st.Uid, st.Mtim, st.Size) // hard links to lower files are made on purpose
		}
		return out.String()
	}
	before := seen()
	names := rapid.SampledFrom([]string{"a", "b", "a/a", "a/b", "b/a", "../a", "/.", ".", "a/../b",
		".wh.a", "a/.wh.b", "a/.wh..wh..opq", ".wh...", "a/.wh..", ".wh."})
	targets := rapid.SampledFrom([]string{"/", "..", "../outside", "../../outside", outside, outside + "/a", "a", "b", "./b/..", "a/a"})
	rapid.Check(t, func(t *rapid.T) {
		dir, err := os.MkdirTemp(top, "layer-")
		if err != nil {
			t.Fatal(err)
		}
		defer Remove(dir)
		var lines []string
		for range rapid.IntRange(1, 12).Draw(t, "n") {
			kind := rapid.SampledFrom([]string{"d", "f", "s", "h", "p"}).Draw(t, "kind")
			lines = append(lines, kind+" "+names.Draw(t, "name")+" "+targets.Draw(t, "target"))
		}
		rest, err := Layer(context.Background(), dir, bytes.NewReader(entries(t, lines...)), Limits{})
		if err == nil && rest.Open() {
			err = rest.Finish(dir, []string{outside})
		}
		if after := seen(); after != before {
			t.Fatalf("%q, %v: outside was\n%s and is\n%s", lines, err, before, after)
		}
		if err := Remove(dir); err != nil {
			t.Fatal(err)
		}
	})
}

// TestMerged checks that an overlay of the unpacked layers shows the expected files.
func TestMerged(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("mounts")
	}
	for name, c := range map[string]struct {
		layers [][]string // the lowest first
		want   []string
	}{
		"whiteout":                      {[][]string{{"f a 1", "f b 2"}, {"f .wh.a"}}, []string{"b 2"}},
		"whiteout before its file":      {[][]string{{"f a 1"}, {"f .wh.a", "f a 2"}}, []string{"a 2"}},
		"whiteout after its file":       {[][]string{{"f a 1"}, {"f a 2", "f .wh.a"}}, []string{"a 2"}},
		"whiteout before its directory": {[][]string{{"d d", "f d/old 1"}, {"f .wh.d", "d d", "f d/new 2"}}, []string{"d/", "d/new 2"}},
		"whiteout after its directory":  {[][]string{{"d d", "f d/old 1"}, {"d d", "f d/new 2", "f .wh.d"}}, []string{"d/", "d/new 2"}},
		"whiteout and a path below it":  {[][]string{{"d d", "f d/old 1"}, {"f .wh.d", "f d/new 2"}}, []string{"d/", "d/new 2"}},
		"opaque":                        {[][]string{{"d d", "f d/old 1"}, {"d d", "f d/new 2", "f d/.wh..wh..opq"}}, []string{"d/", "d/new 2"}},
		"opaque first":                  {[][]string{{"d d", "f d/old 1"}, {"f d/.wh..wh..opq", "f d/new 2"}}, []string{"d/", "d/new 2"}},
		"file for directory":            {[][]string{{"d d", "f d/x 1"}, {"f d 2"}}, []string{"d 2"}},
		"directory for file":            {[][]string{{"f d 1"}, {"d d", "f d/x 2"}}, []string{"d/", "d/x 2"}},
		"link for directory":            {[][]string{{"d d", "f d/x 1", "d e"}, {"s d e"}}, []string{"d -> e", "e/"}},
		"hard link to a layer below":    {[][]string{{"d d", "f d/x 1"}, {"f y 2"}, {"h z d/x"}}, []string{"d/", "d/x 1", "y 2", "z 1"}},
		"aufs's own marks":              {[][]string{{"f a 1"}, {"f .wh..wh.plnk 1", "d .wh..wh.orph"}}, []string{"a 1"}},
		"hidden deep below":             {[][]string{{"d d", "f d/x 1"}, {"f .wh.d"}, {"d d", "f d/y 2"}}, []string{"d/", "d/y 2"}},
	} {
		t.Run(name, func(t *testing.T) {
			top := t.TempDir()
			var lowers []string
			for i, l := range c.layers {
				dir := mkdir(t, fmt.Sprintf("%s/%d", top, i))
				rest, err := Layer(t.Context(), dir, bytes.NewReader(entries(t, l...)), Limits{})
				if err == nil && rest.Open() {
					err = rest.Finish(dir, lowers)
				}
				if err != nil {
					t.Fatal(err)
				}
				lowers = append([]string{dir}, lowers...)
			}
			if got := merged(t, lowers, mkdir(t, top+"/merged")); !slices.Equal(got, c.want) {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

// merged lists an overlay of layers, mounted where nobody else sees it.
func merged(t *testing.T, lowers []string, at string) []string {
	type result struct {
		list []string
		err  error
	}
	done := make(chan result)
	go func() {
		runtime.LockOSThread() // and never unlocked: the thread ends with its mounts
		err := unix.Unshare(unix.CLONE_NEWNS)
		if err == nil {
			err = unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
		}
		if err == nil {
			err = unix.Mount("overlay", at, "overlay", unix.MS_RDONLY, "lowerdir="+strings.Join(append(lowers, mkdir(t, at+"-empty")), ":"))
		}
		if err != nil {
			done <- result{err: err}
			return
		}
		done <- result{list: list(t, at)}
	}()
	r := <-done
	if r.err != nil {
		t.Skipf("no overlay: %v", r.err)
	}
	return r.list
}

// TestInherits checks that a directory that a layer only implies keeps its metadata from the lower layer.
func TestInherits(t *testing.T) {
	lower, dir := t.TempDir(), t.TempDir()
	if err := os.Chmod(mkdir(t, lower+"/tmp"), 0o777|fs.ModeSticky); err != nil {
		t.Fatal(err)
	}
	rest, err := Layer(t.Context(), dir, bytes.NewReader(entries(t, "f tmp/x 1")), Limits{})
	if err != nil || !rest.Open() {
		t.Fatalf("%+v, %v", rest, err)
	}
	if err := rest.Finish(dir, []string{lower}); err != nil {
		t.Fatal(err)
	}
	if st, err := os.Stat(dir + "/tmp"); err != nil || st.Mode() != fs.ModeDir|fs.ModeSticky|0o777 {
		t.Errorf("%v, %v", st.Mode(), err)
	}
	rest, err = Layer(t.Context(), t.TempDir(), bytes.NewReader(entries(t, "h a gone")), Limits{})
	if err != nil {
		t.Fatal(err)
	}
	if err := rest.Finish(t.TempDir(), []string{lower}); err == nil || !strings.Contains(err.Error(), "a is a link to gone") {
		t.Errorf("a link to nothing: %v", err)
	}
}

// TestMetadata: owners, modes, times and attributes are those of the tar.
func TestMetadata(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("gives files to others")
	}
	capability := "\x01\x00\x00\x02\x00\x04\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, h := range []*tar.Header{
		{Name: "d", Typeflag: tar.TypeDir, Mode: 0o1700, Uid: 5, Gid: 6},
		{Name: "d/suid", Mode: 0o4751, Uid: 7, Gid: 8},
		{Name: "d/cap", Mode: 0o755, Uid: 7, PAXRecords: map[string]string{"SCHILY.xattr.security.capability": capability,
			"SCHILY.xattr.trusted.overlay.redirect": "/etc", "SCHILY.xattr.user.x": "y"}},
		{Name: "d/open", Mode: 0o666},
		{Name: "d/null", Typeflag: tar.TypeChar, Mode: 0o666, Devmajor: 1, Devminor: 3},
		{Name: "d/" + strings.Repeat("long", 60), Mode: 0o600},
	} {
		h.ModTime, h.Format = long, tar.FormatPAX
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
	}
	w.Close()
	dir := t.TempDir()
	if _, err := Layer(t.Context(), dir, &out, Limits{}); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"d": "41700 5 6", "d/suid": "104751 7 8", "d/cap": "100755 7 0", "d/open": "100666 0 0", "d/null": "20666 0 0",
	} {
		var st unix.Stat_t
		if err := unix.Lstat(filepath.Join(dir, name), &st); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%o %d %d", st.Mode, st.Uid, st.Gid); got != want || st.Mtim.Nano() != long.UnixNano() {
			t.Errorf("%s: %s at %v, want %s", name, got, time.Unix(st.Mtim.Unix()), want)
		}
	}
	value := make([]byte, 100)
	n, err := unix.Lgetxattr(dir+"/d/cap", "security.capability", value)
	if err != nil || string(value[:n]) != capability {
		t.Errorf("capability %q, %v", value[:max(n, 0)], err)
	}
	if _, err := unix.Lgetxattr(dir+"/d/cap", "trusted.overlay.redirect", value); !errors.Is(err, unix.ENODATA) {
		t.Errorf("an image set overlayfs's own attribute: %v", err)
	}
}

// TestRefusals checks that invalid layers are rejected with a clear message.
func TestRefusals(t *testing.T) {
	full := errors.New("no room")
	for name, c := range map[string]struct {
		in     []byte
		limits Limits
		want   string
	}{
		"many":        {entries(t, "f a", "f b", "f c"), Limits{Entries: 2}, "more than 2 files"},
		"no room":     {entries(t, "f a 12345"), Limits{Take: func(n int64) error { return full }}, "a: no room"},
		"long name":   {entries(t, "f "+strings.Repeat("x", 300)), Limits{}, "longer than the file system takes"},
		"long path":   {entries(t, "f "+strings.Repeat("x/", 3000)+"x"), Limits{}, "more than the 4096 of Linux"},
		"file as dir": {entries(t, "f a 1", "f a/b 2"), Limits{}, "a file, and a directory elsewhere"},
		"link loop":   {entries(t, "s a b", "s b a", "f a/x 1"), Limits{}, "too many levels"},
		"hides all":   {entries(t, "f .wh.."), Limits{}, "without a name"},
		"cut off":     {entries(t, "f a 12345")[:514], Limits{}, "not a complete tar"},
		"garbage":     {bytes.Repeat([]byte("garbage!"), 200), Limits{}, "not a complete tar"},
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := Layer(t.Context(), t.TempDir(), bytes.NewReader(c.in), c.limits); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%v, want %q", err, c.want)
			}
		})
	}
}
