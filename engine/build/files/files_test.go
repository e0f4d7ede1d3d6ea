//go:build linux

package files

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/dockerfile"
)

func shell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", "umask 22\n"+script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%s: %v\n%s", script, err, out)
	}
}

// trees returns a context and a root, which lie beside the file "outside".
func trees(t *testing.T) (Source, string) {
	dir := t.TempDir()
	shell(t, dir, `mkdir -p context/dir/sub context/over/bin root/usr/bin root/etc root/tmp/a
		echo secret >outside; chmod 1777 root/tmp; ln -s usr/bin root/bin; ln -s .. root/up; echo app:x:5:6::: >root/etc/passwd
		cd context; echo a >a; echo b >dir/b.txt; echo c >dir/sub/c.md; ln dir/b.txt dir/hard; touch over/bin/tool
		ln -s ../outside out; ln -s /a dir/link; ln -s loop loop; gzip -k a; tar -czf dir.tgz dir; tar -cPf up.tar ../outside`)
	return Source{Dir: dir + "/context", Context: true}, dir + "/root"
}

func instruction(t *testing.T, line string) *dockerfile.Copy {
	t.Helper()
	p, err := dockerfile.New([]byte("FROM scratch\n"+line), dockerfile.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return p.Stages[0].Steps[0].Copy
}

func TestCopy(t *testing.T) {
	cases := map[string]string{
		"COPY a /x/y":         "grep a x/y",
		"COPY a none* /etc":   "grep a etc/a",
		"COPY dir /tmp":       "test -k tmp -a -d tmp/a -a -L tmp/link -a tmp/hard -ef tmp/b.txt -a -f tmp/sub/c.md",
		"COPY dir/link /":     "test ! -L link; grep a link",
		"COPY over /":         "test -L bin -a -f usr/bin/tool",
		"COPY a /up/outside":  "grep secret ../outside; grep a outside",
		"COPY --chmod=+x a /": "test -x a",
		"COPY --exclude=*.txt --exclude=sub dir /": "test ! -e b.txt -a ! -e sub; grep b hard",
		"COPY --parents dir/./**/*.md over /x":     "test -f x/sub/c.md -a -f x/over/bin/tool",
		"COPY <<E /x\ntext\nE":                     "grep text x",
		"ADD dir.tgz a.gz up.tar /x/":              "test x/dir/hard -ef x/dir/b.txt -a -f x/outside; gzip -t x/a.gz",
	}
	if os.Geteuid() == 0 {
		cases["COPY --chown=app a /etc/new/"] = `test "$(stat --printf '%u:%g ' etc etc/new etc/new/a)" = '0:0 5:6 5:6 '`
	}
	for line, check := range cases {
		s, root := trees(t)
		if err := Copy(t.Context(), s, instruction(t, line), root); err != nil {
			t.Errorf("%s: %v", line, err)
		}
		shell(t, root, check)
	}
}

func TestMistakes(t *testing.T) {
	s, root := trees(t)
	shell(t, s.Dir, "tar -c a | head -c 513 >cut.tar")
	for line, want := range map[string]string{
		"COPY none /":             "check its spelling",
		"COPY .env /":             "add !.env",
		"COPY out /":              "out is a link to ../outside",
		"COPY ../outside /":       "outside the build context",
		"COPY loop /":             "in a circle",
		"COPY a* /x":              "write /x/",
		"COPY a /tmp":             "/tmp/a is a directory",
		"COPY dir /etc/passwd":    "/etc/passwd is a file",
		"COPY --chown=nobody a /": `has no "nobody"`,
		"ADD cut.tar /":           "unpacking cut.tar: unexpected EOF",
	} {
		if err := Copy(t.Context(), s, instruction(t, line), root); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", line, err, want)
		}
	}
}

func TestHash(t *testing.T) {
	s, _ := trees(t)
	c := instruction(t, "COPY --exclude=*.log dir /")
	for change, matters := range map[string]bool{
		"echo x >a": false, "touch -t 200001010000 dir/b.txt": false, "touch dir/x.log": false,
		"echo x >dir/b.txt": true, "chmod +x dir/b.txt": true, "mv dir/sub dir/sup": true, "ln -sf b dir/link": true, "mkdir dir/new": true,
	} {
		before, _ := Hash(t.Context(), s, c)
		shell(t, s.Dir, change)
		if after, err := Hash(t.Context(), s, c); err != nil || (before != after) != matters {
			t.Errorf("%s: the hash went from %s to %s (%v)", change, before, after, err)
		}
	}
}

func TestDownload(t *testing.T) {
	served, root := trees(t)
	server := httptest.NewServer(http.FileServer(http.Dir(served.Dir)))
	defer server.Close()
	for name, want := range map[string]string{"a": "<nil>", "a.gz": "checksum", "none": "404", "": "no file name"} {
		c := instruction(t, fmt.Sprintf("ADD --checksum=sha256:%x %s/%s /", sha256.Sum256([]byte("a\n")), server.URL, name))
		s, err := Download(t.Context(), server.Client(), c, t.TempDir())
		if err == nil {
			err = Copy(t.Context(), s, c, root)
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("/%s: %v, want %s", name, err, want)
		}
	}
	shell(t, root, "test $(stat -c %a a) = 600")
}
