package logship

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/client/fs"
	"github.com/steppe-project/steppe/internal/auditlog"
)

// auditFiles is a log whose files are named 0, 1 and so on, the oldest first.
type auditFiles struct {
	t     *testing.T
	dir   string
	clock time.Time
}

func (a *auditFiles) Last() uint64 { return 0 }

func (a *auditFiles) Open() (files []*os.File, err error) {
	paths, _ := filepath.Glob(filepath.Join(a.dir, "*"))
	for _, path := range paths {
		file, err := os.Open(path)
		must(a.t, err)
		files = append(files, file)
	}
	return files, nil
}

func (a *auditFiles) add(name string, numbers ...int) {
	file, err := os.OpenFile(filepath.Join(a.dir, name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must(a.t, err)
	for _, number := range numbers {
		a.clock = a.clock.Add(time.Second)
		fmt.Fprintf(file, `{"time":%q,"seq":%d,"kind":"token"}`+"\n", a.clock.Format(time.RFC3339Nano), number)
	}
	must(a.t, file.Close())
}

func (a *auditFiles) remove(name string, number int) {
	text, err := os.ReadFile(filepath.Join(a.dir, name))
	must(a.t, err)
	lines := slices.DeleteFunc(strings.SplitAfter(string(text), "\n"), func(l string) bool { return strings.Contains(l, fmt.Sprintf(":%d,", number)) })
	must(a.t, os.WriteFile(filepath.Join(a.dir, name), []byte(strings.Join(lines, "")), 0o600))
}

func TestAuditTail(t *testing.T) {
	log := &auditFiles{t: t, dir: t.TempDir(), clock: time.Unix(1e9, 0).UTC()}
	tail := &auditTail{log: log}
	var cursor fs.Cursor
	expect := func(what string, want string) {
		t.Helper()
		var got []string
		for more := true; more; {
			read, err := tail.read(cursor, 100)
			must(t, err)
			if skipped := read.From.File - cursor.File; skipped > 0 {
				got = append(got, fmt.Sprintf("(%d lost)", skipped))
			}
			for _, line := range read.Lines {
				_, number := auditlog.Head(line.Text)
				got = append(got, fmt.Sprint(number))
			}
			cursor, more = read.To, read.More
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s", what, got, want)
		}
	}
	expect("no file", "")
	log.add("0", 0, 5, 6, 7)
	expect("the first run", "5 6 7")
	confirmed := cursor
	log.add("0", 8)
	log.add("1", 9, 10)
	expect("a rotation", "8 9 10")
	cursor = confirmed
	expect("a failed delivery", "8 9 10")
	log.add("1", 11, 12, 13)
	log.remove("1", 9)
	log.remove("1", 12)
	expect("deleted lines", "11 (1 lost) 13")
	log.remove("1", 11)
	log.remove("1", 13)
	log.add("1", 11, 12)
	expect("a power cut", "11 12")
	log.add("3", 20)
	expect("a file that is gone", "(7 lost) 20")
}
