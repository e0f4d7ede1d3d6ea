package pastlogs

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/logsearch"
)

var epoch = time.Unix(1e9, 0)

// node is a store with a clock and a disk that tests set.
type node struct {
	*Store
	t     testing.TB
	clock time.Time
	short func() bool
}

func newNode(t testing.TB, maxBytes int64) *node {
	n := &node{t: t, clock: epoch.Add(time.Hour), short: func() bool { return false }}
	short := func() bool { return n.short() }
	n.start(Config{Dir: t.TempDir(), MaxAge: 24 * time.Hour, MaxBytes: maxBytes, Short: short, Logger: slog.New(slog.DiscardHandler)})
	return n
}

func (n *node) start(cfg Config) {
	n.Store = New(cfg)
	n.now = func() time.Time { return n.clock }
}

type line struct {
	after time.Duration // since epoch
	text  string
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// instance writes lines as the shim does, rotating after fileBytes. It ends one second after the one before.
func (n *node) instance(namespace, job string, fileBytes int, lines ...line) Live {
	n.clock = n.clock.Add(time.Second)
	dir := n.t.TempDir()
	logs := filepath.Join(dir, "alloc", "logs")
	must(n.t, os.MkdirAll(logs, 0o700))
	var text, stamps []byte
	number := 0
	rotate := func() {
		must(n.t, os.WriteFile(fmt.Sprintf("%s/t.stdout.%d", logs, number), text, 0o600))
		must(n.t, os.WriteFile(fmt.Sprintf("%s/.t.out-times.%d", logs, number), stamps, 0o600))
		text, stamps = nil, nil
		number++
	}
	for _, l := range lines {
		for rest := l.text + "\n"; rest != ""; {
			stamps = binary.LittleEndian.AppendUint64(stamps, uint64(len(text)))
			stamps = binary.LittleEndian.AppendUint64(stamps, uint64(epoch.Add(l.after).UnixNano()))
			fits := min(len(rest), fileBytes-len(text))
			text, rest = append(text, rest[:fits]...), rest[fits:]
			if len(text) == fileBytes {
				rotate()
			}
		}
	}
	rotate()
	root, err := os.OpenRoot(dir)
	must(n.t, err)
	n.t.Cleanup(func() { root.Close() })
	return Live{Root: root, Instance: Instance{
		Owner: Owner{Namespace: namespace, App: "shop", Job: job, Index: 10}, AllocID: fmt.Sprintf("%08x-0000", n.clock.Unix()), Name: job + ".g[0]",
		JobID: job, Group: "g", Tasks: []string{"t"}, Created: epoch.UnixNano(), Ended: n.clock.UnixNano(),
	}}
}

func (n *node) keep(namespace, job string, lines ...line) Live {
	l := n.instance(namespace, job, 1<<20, lines...)
	must(n.t, n.Keep(n.t.Context(), l))
	return l
}

func (n *node) ask(r msg.NodeLogSearchRequest, live ...Live) (lines []string, notes string) {
	r.Node, r.FrameBytes = "n", 4096
	must(n.t, n.Search(n.t.Context(), &r, live, func(f *logsearch.Frame) error {
		for _, l := range f.Lines {
			lines = append(lines, string(l.Data))
		}
		for _, note := range f.Notes {
			notes += note.Kind + ": " + note.Text + "\n"
		}
		return nil
	}))
	return lines, notes
}

func (n *node) want(namespace, name, lines, note string, live ...Live) {
	n.t.Helper()
	got, notes := n.ask(msg.NodeLogSearchRequest{Namespace: namespace, Query: logsearch.Query{Name: name}}, live...)
	if strings.Join(got, " ") != lines || !strings.Contains(notes, note) || note == "" && notes != "" {
		n.t.Errorf("%s/%s: lines %.200q and notes %q, want %.200q and %q", namespace, name, got, notes, lines, note)
	}
}

// noise returns lines that do not compress to less than half.
func noise(dice *rand.Rand, n int) (lines []line) {
	for i := range n {
		lines = append(lines, line{time.Duration(i) * time.Millisecond, fmt.Sprintf("%016x%016x", dice.Uint64(), dice.Uint64())})
	}
	return lines
}

func TestSearchEqualsReadingEveryLine(t *testing.T) {
	tier.CI(t)
	synctest.Test(t, testSearchEqualsReadingEveryLine) // the clock stands still, so that no pattern is refused for a slow machine
}

func testSearchEqualsReadingEveryLine(t *testing.T) {
	words := []string{"timeout", "TimeOut", "ok", "", "status=500", "status=200", "o\u212a", "é", "É", "\xff", strings.Repeat("long", 5000)}
	patterns := []string{
		"", "timeout", "(?i)timeout", "(?i)OK", "(?i)é", "^ok", "ok$", "^$",
		`status=5\d+|time`, `(ok ){2}`, `(time)?out`, `ok|`, `\d{3}`, `k\n`, `\x{fffd}`, "x{0,2}ok",
	}
	for seed := range uint64(8) {
		dice := rand.New(rand.NewPCG(seed, 0))
		n := newNode(t, 1<<30)
		var all []line
		var live []Live
		for i := range 4 {
			var lines []line
			for at := range dice.IntN(100) {
				text := words[dice.IntN(len(words))] + []string{"", " "}[dice.IntN(2)] + words[dice.IntN(len(words))]
				lines = append(lines, line{time.Duration(4*at+i+1) * time.Second, text})
			}
			all = append(all, lines...)
			l := n.instance("default", "web", 5000+dice.IntN(200_000), lines...)
			if i%2 == 0 {
				must(t, n.Keep(t.Context(), l))
			}
			if i > 0 { // one is archived, and still has its directory
				live = append(live, l)
			}
		}
		slices.SortFunc(all, func(a, b line) int { return cmp.Compare(a.after, b.after) })
		for _, pattern := range patterns {
			since := time.Duration(dice.IntN(100)) * time.Second
			until := since + time.Duration(dice.IntN(400))*time.Second
			q := logsearch.Query{Name: "shop", Grep: pattern, Since: epoch.Add(since).UnixNano(), Until: epoch.Add(until).UnixNano(), Last: dice.Int64N(3) * 5}
			var want []string
			for _, l := range all {
				if l.after >= since && l.after <= until && regexp.MustCompile(pattern).MatchString(l.text) {
					want = append(want, l.text)
				}
			}
			if q.Last > 0 {
				want = want[max(0, len(want)-int(q.Last)):]
			}
			if got, notes := n.ask(msg.NodeLogSearchRequest{Namespace: "default", Query: q}, live...); !slices.Equal(got, want) || notes != "" {
				t.Fatalf("seed %d, %+v: %d lines, want %d; %s", seed, q, len(got), len(want), notes)
			}
		}
	}
}

func TestLastLinesOfALongLog(t *testing.T) {
	n := newNode(t, 1<<30)
	lines := noise(rand.New(rand.NewPCG(1, 0)), 40_000)
	live := n.instance("default", "web", 100_001, lines...)
	for _, pattern := range []string{"", "^a", "^abc", "00$"} {
		all := seq.Select(seq.Map(lines, func(l line) string { return l.text }), regexp.MustCompile(pattern).MatchString)
		for _, last := range []int{1, 30, 496, 497, 3000, 10_000} { // 496 lines and a part of one are the shortest tail
			q := logsearch.Query{Name: "web", Grep: pattern, Last: int64(last)}
			got, notes := n.ask(msg.NodeLogSearchRequest{Namespace: "default", Query: q}, live)
			if want := all[max(0, len(all)-last):]; !slices.Equal(got, want) || notes != "" {
				t.Errorf("%+v: %d lines, want %d; %s", q, len(got), len(want), notes)
			}
		}
	}
}

func TestOtherNamespacesStayHidden(t *testing.T) {
	n := newNode(t, 1<<30)
	theirs := n.keep("theirs", "web", line{1, "secret"})
	running := n.instance("theirs", "web", 100, line{2, "running"})
	n.keep("mine", "web", line{1, "own"})
	n.want("mine", "web", "own", "", running)
	n.want("mine", theirs.AllocID, "", "", running)
	n.want("theirs", theirs.AllocID[:8], "secret", "", running)
	if lines, _ := n.ask(msg.NodeLogSearchRequest{Namespace: "theirs", MinIndex: 11, Query: logsearch.Query{Name: "web"}}, running); lines != nil {
		t.Errorf("a new namespace of the same name sees %q", lines)
	}
	n.clock = n.clock.Add(25 * time.Hour)
	n.Trim()
	n.want("third", "web", "", "")
	n.want("mine", "web", "", "older than client.logs_max_age")
}

func TestDamageLosesOnlyItsBlock(t *testing.T) {
	n := newNode(t, 1<<30)
	lines := noise(rand.New(rand.NewPCG(1, 0)), 6000)
	damaged := n.keep("default", "web", lines...)
	n.keep("default", "web", line{time.Minute, "other"})
	path := n.path(&damaged.Instance)
	whole, err := os.ReadFile(path)
	must(t, err)
	decoder, _ := zstd.NewReader(nil)
	defer decoder.Close()
	if text, err := decoder.DecodeAll(whole, nil); err != nil || bytes.Count(text, []byte("\n")) != len(lines) {
		t.Fatalf("the archive is no zstd file of the text: %v", err)
	}
	known := map[string]bool{"other": true}
	for _, l := range lines {
		known[l.text] = true
	}
	for at := 0; at < len(whole); at += 1 + min(at/4, (len(whole)-at)/4) {
		for how, data := range [][]byte{slices.Concat(whole[:at], []byte{^whole[at]}, whole[at+1:]), whole[:at]} {
			must(t, os.WriteFile(path, data, 0o600))
			n.start(n.cfg)
			got, notes := n.ask(msg.NodeLogSearchRequest{Namespace: "default", Query: logsearch.Query{Name: "web"}})
			invented := slices.ContainsFunc(got, func(text string) bool { return !known[text] })
			if invented || !slices.Contains(got, "other") || len(got) <= len(lines) && !strings.HasPrefix(notes, "damaged") {
				t.Fatalf("damage %d at %d: %d lines, notes %q", how, at, len(got), notes)
			}
			if inText := at > 20_000 && at < 30_000; inText && how == 0 && len(got) < 4000 {
				t.Errorf("damage at %d has left only %d lines", at, len(got))
			}
		}
	}
	n.want("another", "web", "", "")
}

func TestFullDisk(t *testing.T) {
	n := newNode(t, 1<<30)
	n.keep("default", "web", line{1, "old"})
	n.keep("default", "web", line{2, "new"})
	unlucky := n.instance("default", "db", 100, line{3, "lost"})
	must(t, os.Symlink("/dev/full", n.path(&unlucky.Instance)+unfinished))
	must(t, n.Keep(t.Context(), unlucky))
	n.want("default", "db", "", "the disk was nearly full")
	n.want("default", "web", "old new", "")

	n.short = func() bool { return len(n.archives) > 1 }
	n.Trim()
	n.start(n.cfg)
	n.want("default", "web", "new", "the disk was nearly full")
	later := logsearch.Query{Name: "web", Since: epoch.Add(2).UnixNano()}
	if _, notes := n.ask(msg.NodeLogSearchRequest{Namespace: "default", Query: later}); notes != "" {
		t.Errorf("a range that is complete has the note %q", notes)
	}
}

func TestCrashLoopEvictsOnlyItself(t *testing.T) {
	n := newNode(t, 200_000)
	dice := rand.New(rand.NewPCG(1, 0))
	n.keep("quiet", "web", line{1, "of another team"})
	n.keep("loud", "db", line{1, "of another job"})
	for i := range 30 {
		n.keep("loud", "web", append(noise(dice, 1000), line{time.Duration(i) * time.Minute, fmt.Sprint("crash ", i)})...)
	}
	n.want("quiet", "web", "of another team", "")
	n.want("loud", "db", "of another job", "")
	got, notes := n.ask(msg.NodeLogSearchRequest{Namespace: "loud", Query: logsearch.Query{Name: "web", Grep: "crash"}})
	if len(got) < 5 || len(got) > 12 || got[len(got)-1] != "crash 29" || !strings.Contains(notes, "client.logs_max_mb") {
		t.Errorf("%q, %s", got, notes)
	}
}

func TestHugeLogKeepsItsEnd(t *testing.T) {
	n := newNode(t, 100_000)
	n.keep("default", "web", append(noise(rand.New(rand.NewPCG(1, 0)), 10_000), line{time.Minute, "last"})...)
	got, notes := n.ask(msg.NodeLogSearchRequest{Namespace: "default", Query: logsearch.Query{Name: "web"}})
	if len(got) < 1000 || got[len(got)-1] != "last" || !strings.HasPrefix(notes, "rotated") {
		t.Errorf("%d lines, %s", len(got), notes)
	}
}

func TestCrashWhileRemovingLosesNothing(t *testing.T) {
	n := newNode(t, 1<<30)
	l := n.instance("default", "web", 4, line{1, "one"}, line{2, "two"})
	half := n.path(&l.Instance) + unfinished
	must(t, os.WriteFile(half, []byte("half"), 0o600))
	n.want("default", "web", "one two", "", l)
	if _, err := os.Stat(half); err == nil {
		t.Error("an unfinished archive stays")
	}
	must(t, n.Keep(t.Context(), l))
	must(t, l.Root.Remove("alloc/logs/t.stdout.1"))
	n.start(n.cfg)
	must(t, n.Keep(t.Context(), l))
	n.want("default", "web", "one two", "", l)
}

func TestClockStepsBack(t *testing.T) {
	n := newNode(t, 1<<30)
	lines := []line{{30 * time.Minute, "before"}, {10 * time.Minute, "after"}, {40 * time.Minute, "later"}}
	l := n.instance("default", "web", 13, lines...)
	must(t, l.Root.Chtimes("alloc/logs/t.stdout.0", epoch, epoch.Add(10*time.Minute)))
	check := func(live ...Live) {
		n.want("default", "web", "before after later", "", live...)
		q := logsearch.Query{Name: "web", Since: epoch.Add(20 * time.Minute).UnixNano()}
		if got, _ := n.ask(msg.NodeLogSearchRequest{Namespace: "default", Query: q}, live...); !slices.Equal(got, []string{"before", "later"}) {
			t.Errorf("since the step: %q", got)
		}
	}
	check(l)
	must(t, n.Keep(t.Context(), l))
	n.clock = n.clock.Add(-72 * time.Hour)
	n.Trim()
	check()

	n.short = func() bool { return len(n.archives) > 1 }
	n.keep("default", "web", line{1, "newest"})
	n.want("default", "web", "newest", "dropped")
}

func TestLossesAreBounded(t *testing.T) {
	n := newNode(t, 1<<30)
	for i := range 2 * maxLosses {
		n.remember(loss{Owner{Namespace: "default", Job: fmt.Sprint("job", i)}, 1, 2, tooOld})
	}
	if len(n.losses) > maxLosses {
		t.Errorf("%d losses", len(n.losses))
	}
	n.want("default", "job0", "", "logs of some jobs")
}
