package mirror

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/internal/test/treetest"
)

func TestMain(m *testing.M) {
	minRenamedBytes = 1
	treetest.Main(m)
}

var (
	must   = treetest.Must
	errCut = errors.New("cut")
	seeds  = flag.Uint64("seeds", 4, "how many random histories to try")
)

type duplex struct {
	io.Reader
	io.Writer
}

// pair is a tree and its copy.
type pair struct {
	t             *testing.T
	from, indexes string
	copy          *Copy
	// instants describes the tree at each instant that a pass has read.
	instants map[int64]string
	sent     int64
	// carries is how many bytes reach the receiver before the connection breaks; all if it is 0.
	carries int64
}

func newPair(t *testing.T, room string) *pair {
	dir := filepath.Join(treetest.Disk(t, room), "copy")
	return &pair{t: t, from: t.TempDir(), indexes: treetest.Disk(t, "50m"), copy: &Copy{Dir: dir, Data: dir + "/data"}, instants: map[int64]string{}}
}

// pass runs one. rounds reports whether its last round was of the tree as it is now.
func (p *pair) pass(rounds func(*Sender) (whole bool, err error)) error {
	near, far := net.Pipe()
	received := make(chan error)
	go func() {
		var in io.Reader = far
		if p.carries > 0 {
			in = io.LimitReader(far, p.carries)
		}
		_, err := p.copy.Receive(p.t.Context(), duplex{in, far})
		far.Close()
		received <- err
	}()
	s, err := Begin(near, p.indexes)
	if err == nil {
		defer s.Close()
		var whole bool
		var at time.Time
		if whole, err = rounds(s); whole {
			at = time.Unix(0, int64(len(p.instants)+1))
			p.instants[at.UnixNano()] = treetest.Describe(p.t, p.from)
		}
		if err == nil {
			err = s.Finish(at)
		}
		p.sent = s.Sent()
	}
	near.Close()
	return errors.Join(err, <-received)
}

func (p *pair) live(s *Sender) (bool, error) { return false, s.Live(p.t.Context(), tree.Dir(p.from)) }

func (p *pair) stopped(s *Sender) (bool, error) {
	return true, s.Stopped(p.t.Context(), tree.Dir(p.from))
}

// instant changes the tree between its rounds, and between two tries of the pause.
func (p *pair) instant(r *rand.Rand) func(*Sender) (bool, error) {
	return func(s *Sender) (bool, error) {
		writers := tree.Writers{Pause: func(ctx context.Context, read func(context.Context) error) error {
			treetest.Change(r, p.from, 4)
			must(p.t, read(ctx))
			treetest.Change(r, p.from, 8)
			return read(ctx)
		}}
		if len(p.instants)%3 != 1 { // the pause reads only the changes
			writers.Processes = func() ([]int, error) { return nil, nil }
		}
		return true, s.Instant(p.t.Context(), tree.Dir(p.from), writers)
	}
}

// check requires a whole instant that is no older than the given one, and returns it.
func (p *pair) check(atLeast int64) int64 {
	p.t.Helper()
	p.copy.step = nil
	at, err := p.copy.Settle()
	must(p.t, err)
	if at < atLeast {
		p.t.Fatalf("the copy holds instant %d after it held %d", at, atLeast)
	}
	if at != 0 {
		treetest.Equal(p.t, p.copy.Data, p.instants[at])
	}
	return at
}

func (p *pair) newest() int64 { return int64(len(p.instants)) }

// failAt makes the receiver fail at its nth step.
func (p *pair) failAt(n int) {
	p.copy.step = func() error {
		n--
		if n < 0 {
			return errCut
		}
		return nil
	}
}

func TestCopyFollowsRandomChangesAndFaults(t *testing.T) {
	failed := 0
	for seed := range *seeds {
		t.Log("seed", seed)
		r := rand.New(rand.NewPCG(seed, 0))
		p := newPair(t, "100m")
		var held int64
		for step := range 25 {
			treetest.Change(r, p.from, 12)
			if step%2 == 1 {
				treetest.Age()
			}
			p.copy.step, p.carries = nil, 0
			switch r.IntN(8) {
			case 0:
				must(t, removeEntries(p.indexes))
			case 1:
				p.carries = 1 + r.Int64N(1<<r.IntN(16))
			case 2, 3:
				p.failAt(r.IntN(40))
			}
			kind := r.IntN(3)
			err := p.pass([]func(*Sender) (bool, error){p.live, p.stopped, p.instant(r)}[kind])
			switch {
			case err != nil && p.copy.step == nil && p.carries == 0:
				t.Fatal(err)
			case err == nil && kind > 0:
				held = p.check(p.newest())
			case r.IntN(2) == 0: // otherwise the next pass finds what this one has left
				held = p.check(held)
			}
			if err != nil {
				failed++
			}
		}
	}
	if failed < int(*seeds)*2 {
		t.Errorf("only %d passes failed", failed)
	}
}

func removeEntries(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
	}
	return err
}

func TestCutAtEveryStep(t *testing.T) {
	tier.CI(t)
	for seed := range max(1, *seeds/10) {
		for n, done := 0, false; !done; n++ {
			r := rand.New(rand.NewPCG(seed, 1))
			p := newPair(t, "100m")
			p.from = treetest.Disk(t, "100m")
			treetest.Change(r, p.from, 30)
			must(t, p.pass(p.stopped))
			treetest.Change(r, p.from, 15)
			must(t, p.pass(p.live))
			treetest.Change(r, p.from, 10)
			p.failAt(n)
			done = p.pass(p.instant(r)) == nil
			p.failAt(n % 7) // the recovery is cut too
			_, _ = p.copy.Settle()
			p.check(1)
			must(t, p.pass(p.stopped))
			p.check(p.newest())
		}
	}
}

func randomBytes(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

func TestOnlyChangedBlocksTravel(t *testing.T) {
	p := newPair(t, "50m")
	f, err := os.Create(p.from + "/table")
	must(t, err)
	defer f.Close()
	_, err = f.WriteAt(randomBytes(8<<20), 0)
	must(t, err, f.Truncate(100<<20), p.pass(p.stopped)) // the hole is larger than the receiver's disk
	for _, lost := range []bool{false, true} {
		for i := range int64(20) {
			_, err = f.WriteAt([]byte(time.Now().String()), i*50*blockBytes)
			must(t, err)
		}
		if lost {
			must(t, removeEntries(p.indexes))
		}
		must(t, p.pass(p.stopped))
		if p.sent > 21*blockBytes {
			t.Errorf("sent %d bytes for 20 blocks", p.sent)
		}
	}
	p.check(p.newest())
	s := &bytes.Buffer{}
	_, _ = p.copy.Receive(t.Context(), duplex{bytes.NewReader(nil), s})
	if sender, err := Begin(s, p.indexes); err != nil || s.String() != string(rune(haveIndex)) {
		t.Errorf("the sender asked the receiver to read its copy: %v", err)
	} else {
		sender.Close()
	}
}

func TestRenamedFilesDoNotTravelAgain(t *testing.T) {
	for n, done := 0, false; !done; n++ {
		p := newPair(t, "10m")
		must(t, os.Mkdir(p.from+"/wal", 0o700), os.WriteFile(p.from+"/wal/kept", nil, 0o600))
		must(t, os.WriteFile(p.from+"/wal/b", randomBytes(200_000), 0o600), os.WriteFile(p.from+"/wal/c", randomBytes(100_000), 0o600))
		treetest.Age()
		must(t, p.pass(p.live), p.pass(p.stopped))
		must(t, os.Rename(p.from+"/wal/b", p.from+"/wal/z"), os.Rename(p.from+"/wal/c", p.from+"/wal/a"), os.Truncate(p.from+"/wal/z", 150_000))
		p.failAt(n)
		done = p.pass(p.stopped) == nil
		p.check(1)
		if done && p.sent > 2*blockBytes {
			t.Errorf("sent %d bytes", p.sent)
		}
	}
}

func TestFullDiskKeepsTheInstant(t *testing.T) {
	p := newPair(t, "24m")
	must(t, os.WriteFile(p.from+"/a", randomBytes(2<<20), 0o600), p.pass(p.stopped))
	for _, size := range []int{30 << 20, 12 << 20} { // the first fits in no journal, and the second not beside its journal
		must(t, os.WriteFile(p.from+"/b", randomBytes(size), 0o600))
		if err := p.pass(p.stopped); !errors.Is(err, unix.ENOSPC) {
			t.Fatalf("got %v", err)
		}
		if p.check(1) != 1 {
			t.Fatal("the copy has moved on")
		}
		must(t, tree.CheckRoom(p.copy.Dir, 20<<20))
	}
	must(t, os.Truncate(p.from+"/b", 1<<20), p.pass(p.stopped))
	p.check(p.newest())
}

func TestATreeLeavesAFullDisk(t *testing.T) {
	p := newPair(t, "24m")
	if err := os.WriteFile(p.indexes+"/fill", make([]byte, 51<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("filling the disk: %v", err)
	}
	must(t, os.WriteFile(p.from+"/a", randomBytes(2<<20), 0o600), p.pass(p.live))
	must(t, os.WriteFile(p.from+"/b", randomBytes(100), 0o600), p.pass(p.stopped))
	p.check(p.newest())
	if p.sent > 1<<20 {
		t.Errorf("the last pass has sent %d bytes", p.sent)
	}
}

func TestBadRecordsChangeNothing(t *testing.T) {
	p := newPair(t, "10m")
	outside := t.TempDir()
	must(t, os.Symlink(outside, p.from+"/link"), p.pass(p.stopped))
	root := record{kind: kindUpdate, entry: &tree.Entry{Path: ".", Mode: tree.TypeDir}}
	file := func(path, linkTo string) record {
		return record{kind: kindCreate, entry: &tree.Entry{Path: path, LinkTo: linkTo, Mode: tree.TypeRegular, Size: 1}}
	}
	for i, records := range [][]record{
		{root, file("../x", "")}, {root, file("link/x", "")}, {file("x", "")}, {root, file("b", ""), file("a", "")},
		{root, file("x", "../state")}, {{kind: kindRemove, entry: root.entry}}, {root, {kind: kindZero, length: 1}},
		{root, file("x", ""), {kind: kindData, offset: 1, length: 1, data: []byte{1}}}, {root, {kind: '?'}},
	} {
		var in bytes.Buffer
		w := bufio.NewWriter(&in)
		must(t, w.WriteByte(haveIndex))
		for _, r := range append(records, record{kind: kindEnd}, record{kind: kindFinish, offset: 9, length: 16, data: make([]byte, 16)}) {
			must(t, writeRecord(w, r), w.Flush())
		}
		if _, err := p.copy.Receive(t.Context(), duplex{&in, io.Discard}); err == nil {
			t.Errorf("case %d was accepted", i)
		}
		p.check(1)
	}
	must(t, os.Remove(outside)) // it is still empty
}

func TestCopiesAreCommittedTogether(t *testing.T) {
	pairs, note := []*pair{newPair(t, "50m"), newPair(t, "50m")}, filepath.Join(t.TempDir(), "note")
	r := rand.New(rand.NewPCG(1, 1))
	wantInstant := func(want int64) {
		t.Helper()
		must(t, FinishCommit(note))
		for i, p := range pairs {
			if got := p.check(0); got != want {
				t.Fatalf("copy %d holds instant %d, want %d", i, got, want)
			}
		}
	}
	var held int64
	for _, decided := range []bool{false, true, false, true} {
		var passes []Prepared
		for _, p := range pairs {
			treetest.Change(r, p.from, 20)
			p.copy.Commit = func(pass Prepared) error {
				passes = append(passes, pass)
				return errCut
			}
			if err := p.pass(p.stopped); !errors.Is(err, errCut) {
				t.Fatalf("got %v, want the pass cut before its commit", err)
			}
		}
		wantInstant(held)
		if !decided {
			continue
		}
		obstacle := pairs[1].copy.statePath() + ".new" // interrupts the commit between the two copies
		must(t, os.MkdirAll(obstacle+"/x", 0o700))
		if CommitAll(note, passes) == nil {
			t.Fatal("the commit succeeded, want it interrupted")
		}
		must(t, os.RemoveAll(obstacle))
		held = pairs[0].newest()
		wantInstant(held)
	}
}
