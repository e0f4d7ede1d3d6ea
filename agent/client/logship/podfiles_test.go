package logship

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/client/fs"
)

func newPodNode(t *testing.T) *node {
	n := newNode(t, "")
	n.podDir = t.TempDir()
	return n
}

func (n *node) podFiles(pattern string) []string {
	files, err := filepath.Glob(filepath.Join(n.podDir, pattern))
	must(n.t, err)
	return files
}

// podRecords returns the records of a job's only container without their times, as a collector finds them through the link.
func (n *node) podRecords(job string) []string {
	links := n.podFiles("containers/" + job + "-0_ns_t-*.log")
	if len(links) != 1 || !regexp.MustCompile(`-[0-9a-f]{64}\.log$`).MatchString(links[0]) {
		n.t.Fatalf("the links are %q", links)
	}
	data, err := os.ReadFile(links[0])
	must(n.t, err)
	text := regexp.MustCompile(`(?m)^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z `).ReplaceAllString(string(data), "")
	return strings.Split(strings.TrimSuffix(text, "\n"), "\n")
}

func TestPodFiles(t *testing.T) {
	n := newPodNode(t)
	foreign := filepath.Join(n.podDir, "pods/ns_other_uid/t")
	must(t, os.MkdirAll(foreign, 0o755))
	long := strings.Repeat("x", fs.MaxLine)
	n.write("web", "stdout.0", "one\n"+long+"rest\n"+long+"\n")
	n.write("db", "stderr.0", "\x1b[31mred\n")
	s, stop := n.start()
	n.awaitShipped(s, 5)
	stop()
	n.write("web", "stdout.0", "two\n")
	s, stop = n.start()
	n.awaitShipped(s, 1)
	want := []string{"stdout F one", "stdout P " + long, "stdout F rest", "stdout F " + long, "stdout F two"}
	if got := n.podRecords("web"); !slices.Equal(got, want) {
		t.Errorf("web has %.20q", got)
	}
	if got := n.podRecords("db"); !slices.Equal(got, []string{"stderr F \x1b[31mred"}) {
		t.Errorf("db has %q", got)
	}

	n.change(func(tasks []Task) []Task { return tasks[1:] })
	n.await("web's files are gone", func() bool { return n.podFiles("*/*web*") == nil })
	stop()
	if left := n.podFiles("*/*db*"); len(left) != 2 {
		t.Errorf("db has %q", left)
	}
	must(t, RemovePodFiles(n.podDir, "id"))
	if left := n.podFiles("*/*"); !slices.Equal(left, []string{filepath.Dir(foreign)}) {
		t.Errorf("left are %q, want only the pod of another program", left)
	}
}

func TestPodFilesRotate(t *testing.T) {
	n := newPodNode(t)
	const lines = 3 * podFileBytes >> 10
	n.write("web", "stdout.0", strings.Repeat(strings.Repeat("x", 1023)+"\n", lines))
	s, _ := n.start()
	n.awaitShipped(s, lines)
	files := n.podFiles("pods/*/t/*")
	for _, file := range files {
		if info, err := os.Stat(file); err != nil || info.Size() > podFileBytes+batchBytes*2 {
			t.Errorf("%s: %v, %v", file, info, err)
		}
	}
	if len(files) != 2 {
		t.Errorf("the files are %q", files)
	}
}

func TestPodFilesStayInTheirDirectory(t *testing.T) {
	n := newPodNode(t)
	outside, link := t.TempDir(), filepath.Join(n.podDir, "pods/ns_secret-0_uid")
	must(t, os.MkdirAll(filepath.Dir(link), 0o755))
	must(t, os.Symlink(outside, link))
	n.write("web", "stdout.0", "once\n")
	n.write("secret", "stdout.0", "late\n")
	s, _ := n.start()
	n.await("it has failed twice", func() bool { return s.failures.Load() > 1 })
	n.awaitProblem(s, "does not take them")
	if written, _ := os.ReadDir(outside); len(written) > 0 || strings.Contains(s.Status().Problem, "secret") {
		t.Errorf("it wrote %v outside, and says %q", written, s.Status().Problem)
	}
	must(t, os.Remove(link))
	n.awaitShipped(s, 2)
	if got := slices.Concat(n.podRecords("web"), n.podRecords("secret")); !slices.Equal(got, []string{"stdout F once", "stdout F late"}) {
		t.Errorf("got %q", got)
	}
}
