package artifact

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

func TestMain(m *testing.M) {
	if !Main(os.Args) {
		m.Run()
	}
}

func tgz(names ...string) []byte {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	w := tar.NewWriter(z)
	for _, name := range names {
		if name, target, ok := strings.Cut(name, "->"); ok {
			w.WriteHeader(&tar.Header{Name: name, Typeflag: tar.TypeSymlink, Linkname: target})
			continue
		}
		w.WriteHeader(&tar.Header{Name: name, Size: 2, Mode: 0o4755})
		w.Write([]byte("hi"))
	}
	w.Close()
	z.Close()
	return b.Bytes()
}

func zipped(name string, content []byte) []byte {
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	w, _ := z.Create(name)
	w.Write(content)
	z.Close()
	return b.Bytes()
}

func TestFetch(t *testing.T) {
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte("hi")))
	files := map[string][]byte{
		"/f": []byte("hi"), "/sums": []byte("00  other\r\n" + sum + " *f\r\n"),
		"/a.tar.gz": tgz("v1/bin/x", "v1/y->bin/x"), "/w.zip": zipped(`d\x`, []byte("hi")),
		"/up.tgz": tgz("x", "../x"), "/link.tgz": tgz("l->/etc"), "/own.tgz": tgz("private/x"), "/many.tgz": tgz("1", "2", "3", "4"),
		"/up.zip": zipped(`..\x`, nil), "/bomb.zip": zipped("x", make([]byte, 1<<20)), "/cut.tgz": tgz("x")[:60], "/large": make([]byte, 1<<20),
		"/deep.tgz": tgz(strings.Repeat("a/", 3000) + "x"), "/window.zst": []byte("\x28\xb5\x2f\xfd\x00\x98\x10\x00\x00hi\x11\x00\x00hi"),
	}
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "hi", r.Header.Get("X-Key"), r.Referer()) }))
	var flaky atomic.Int32
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("X-Key") != "secret":
			http.Error(w, "", http.StatusForbidden)
		case r.URL.Path == "/moved":
			http.Redirect(w, r, other.URL, http.StatusFound)
		case r.URL.Path == "/stall":
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		case r.URL.Path == "/flaky" && flaky.Add(1) > 1 && r.URL.RawQuery == "z=%2f&a":
			fmt.Fprint(w, "hi")
		case r.URL.EscapedPath() == "/group%2F%2Fproject/a.tar.gz":
			w.Write(files["/a.tar.gz"])
		case strings.HasPrefix(r.URL.Path, "/encoded/"):
			w.Header().Set("Content-Encoding", "gzip")
			z := gzip.NewWriter(w)
			z.Write(files[strings.TrimPrefix(r.URL.Path, "/encoded")])
			z.Close()
		case r.URL.Path == "/labelled/a.tar.gz":
			w.Header().Set("Content-Encoding", "gzip")
			w.Write(files["/a.tar.gz"])
		case files[r.URL.Path] == nil:
			http.NotFound(w, r)
		default:
			w.Write(files[r.URL.Path])
		}
	}))
	t.Cleanup(other.Close)
	t.Cleanup(web.Close)
	disk, closed := t.TempDir(), t.TempDir()
	const repo = `cd "$0"; ln -s "$1" out; mkdir -p repo/d; cd repo; git init -q; c() { git add .; ` +
		`git -c user.name=t -c user.email=t@example.org commit -qm m; }
		printf hi >d/x; c; git tag v1; printf no >d/x; c; printf hi >d/x`
	if out, err := exec.Command("sh", "-ec", repo, disk, closed).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, c := range []struct{ source, mode, dest, file, refusal string }{
		{source: "WEB/f?checksum=SHA256:" + sum, file: "t/local/f"},
		{source: "WEB/f?checksum=file:sums", mode: "file", dest: "alloc/new/g", file: "alloc/new/g"},
		{source: "WEB/f?filename=g", dest: "t/secrets", file: "t/secrets/g"},
		{source: "WEB/a.tar.gz//v*", file: "t/local/y"},
		{source: "WEB/group%2F%2Fproject/a.tar.gz//v1", file: "t/local/bin/x"},
		{source: "WEB/encoded/f?checksum=" + sum, file: "t/local/f"},
		{source: "WEB/encoded/a.tar.gz//v1", file: "t/local/bin/x"},
		{source: "WEB/labelled/a.tar.gz//v1", file: "t/local/bin/x"},
		{source: "WEB/encoded/large", refusal: "http_max_size"},
		{source: "WEB/w.zip", file: "t/local/d/x"},
		{source: "WEB/moved?secret", file: "t/local/moved"},
		{source: "WEB/flaky?z=%2f&archive=false&a", file: "t/local/flaky"},
		{source: "DISK/repo/d", file: "t/local/x"},
		{source: "file://DISK/repo/d/x", file: "t/local/x"},
		{source: "git::file://DISK/repo//d?ref=v1&depth=1", file: "t/local/x"},
		{source: "WEB/w.zip?checksum=" + sum, refusal: "wrong checksum"},
		{source: "WEB/f?checksum=", refusal: "not a checksum"},
		{source: "WEB/none?secret", refusal: "404 Not Found"},
		{source: "WEB/stall", refusal: "sent nothing for"},
		{source: "WEB/up.tgz", refusal: "leads out"},
		{source: "WEB/up.zip", refusal: "leads out"},
		{source: "WEB/link.tgz", refusal: "leads out"},
		{source: "WEB/own.tgz", dest: "t", refusal: "belongs to the agent"},
		{source: "WEB/f", dest: "alloc/trap/x", refusal: "not a directory"},
		{source: "WEB/f", mode: "file", refusal: "is a directory"},
		{source: "WEB/cut.tgz", refusal: "unexpected EOF"},
		{source: "WEB/deep.tgz", refusal: "the name of an entry has 6001 bytes"},
		{source: "WEB/window.zst", refusal: "window size exceeded"},
		{source: "WEB/many.tgz", refusal: "decompression_file_count_limit"},
		{source: "WEB/bomb.zip", refusal: "decompression_size_limit"},
		{source: "WEB/large", refusal: "http_max_size"},
		{source: "DISK/out", refusal: "local_paths"},
		{source: "git::file://DISK/out", refusal: "local_paths"},
		{source: "git::file://DISK/repo?checksum=" + sum, refusal: "no option"},
	} {
		t.Run(c.source, func(t *testing.T) {
			t.Parallel()
			dir, _ := allocdir.New(t.TempDir(), "a")
			t.Cleanup(func() { dir.Remove() })
			if err := errors.Join(dir.Build(), dir.BuildTask("t", allocdir.Owner{}), os.Symlink("../t/private", dir.SharedPath()+"/trap")); err != nil {
				t.Fatal(err)
			}
			config := Config{MaxBytes: 1 << 16, MaxUnpacked: 1 << 16, MaxFiles: 3, LocalPaths: []string{disk},
				Unconfined: !hasLandlock(), Env: []string{"GORACE"}}
			if c.source == "WEB/stall" {
				config.StallTimeout = 300 * time.Millisecond
			}
			err := Fetch(t.Context(), config, dir, "t", &model.TaskArtifact{
				GetterSource: strings.NewReplacer("WEB", web.URL, "DISK", disk).Replace(c.source), GetterMode: c.mode,
				RelativeDest: cmp.Or(c.dest, "t/local"), GetterHeaders: map[string]string{"X-Key": "secret"}, Chown: true,
			})
			if c.refusal != "" {
				left, _ := filepath.Glob(dir.TaskPath("t") + "/*/*")
				if err == nil || !strings.Contains(err.Error(), c.refusal) || strings.Contains(err.Error(), "secret") || len(left) > 0 {
					t.Fatalf("%v; left: %v", err, left)
				}
				return
			}
			file := filepath.Join(dir.Path(), c.file)
			if got, _ := os.ReadFile(file); err != nil || string(got) != "hi" {
				t.Fatalf("%q, %v", got, err)
			}
			if info, _ := os.Stat(file); info.Mode()&fs.ModeSetuid != 0 {
				t.Error(info.Mode())
			}
		})
	}
}

func hasLandlock() bool {
	_, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION)
	return errno == 0
}

func TestConfined(t *testing.T) {
	if !hasLandlock() {
		tier.Excuse(t, "the kernel has no Landlock")
	}
	outside := t.TempDir()
	t.Chdir(t.TempDir())
	done := make(chan [3]error)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		done <- [3]error{confine(), os.WriteFile("in", nil, 0o600), os.WriteFile(outside+"/out", nil, 0o600)}
	}()
	if errs := <-done; errs[0] != nil || errs[1] != nil || !errors.Is(errs[2], fs.ErrPermission) {
		t.Fatal(errs)
	}
}
