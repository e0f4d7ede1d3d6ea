package history

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/server/memlog"
	derive "github.com/steppe-project/steppe/agent/server/observe/timeline"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

var epoch = time.Unix(1_800_000_000, 0)

// leading is a Raft host that always leads.
type leading struct{ *memlog.Log }

func (leading) LastContact() time.Duration       { return 0 }
func (leading) Leadership() consensus.Leadership { return consensus.Leadership{Self: true} }

// world is one server with a recorder, on a clock that the test moves.
type world struct {
	testing.TB
	*Recorder
	limits  Limits
	machine *fsm.FSM
	dice    *rand.Rand
	now     time.Time
	index   uint64
	short   bool
}

func newWorld(t testing.TB, maxAge time.Duration) *world {
	w := &world{
		TB: t, limits: Limits{Dir: t.TempDir(), MaxAge: maxAge, MaxBytes: 4 << 30}, machine: fsm.New(state.New()),
		dice: rand.New(rand.NewPCG(1, 2)), now: epoch, index: 1,
	}
	w.open()
	t.Cleanup(func() { w.Close() })
	return w
}

func (w *world) open() {
	w.Recorder = Open(Config{
		Limits: w.limits, Store: w.machine.Store(), Derive: derive.Derive, Now: func() time.Time { return w.now }, Consensus: leading{memlog.New()},
		Short: func() bool { return w.short }, Logger: slog.New(slog.DiscardHandler),
	})
	w.Sync()
}

// Sync records all that the store has applied.
func (w *world) Sync() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sync()
}

// apply commits an entry without recording it.
func (w *world) apply(body fsm.Body) fsm.Entry {
	w.Helper()
	cmd, err := fsm.NewCommand(body)
	if err != nil {
		w.Fatal(err)
	}
	w.index++
	e := fsm.Entry{Index: w.index, Time: w.now.UnixNano(), Commands: []fsm.Command{cmd}}
	if err := w.machine.Apply(e)[0].Err; err != nil {
		w.Fatalf("%T: %v", body, err)
	}
	return e
}

func (w *world) snapshot() []byte {
	var b bytes.Buffer
	if _, err := w.machine.Snapshot().WriteTo(&b); err != nil {
		w.Fatal(err)
	}
	return b.Bytes()
}

func (w *world) restore(snapshot []byte) {
	if err := w.machine.Restore(bytes.NewReader(snapshot)); err != nil {
		w.Fatal(err)
	}
}

func (w *world) id() string {
	return fmt.Sprintf("%08x-%04x-4000-8000-%012x", w.dice.Uint32(), w.dice.IntN(1<<16), w.dice.Int64N(1<<48))
}

func newJob(id string, version int) *model.Job {
	j := model.NewJob(model.JobTypeService)
	j.ID, j.Name, j.Namespace, j.NodePool = id, id, model.DefaultNamespace, model.DefaultNodePool
	g := model.NewTaskGroup(j)
	g.Name, g.Count = "web", 5
	task := model.NewTask(g)
	task.Name, task.Driver = "main", "docker"
	task.Config = map[string]any{"image": fmt.Sprintf("example.com/%s:%d", id, version)}
	task.Env = map[string]string{}
	for i := range 20 {
		task.Env[fmt.Sprint("SETTING_", i)] = fmt.Sprint(id, " has the value ", i*7919)
	}
	g.Tasks = []*model.Task{task}
	j.TaskGroups = []*model.TaskGroup{g}
	return j
}
