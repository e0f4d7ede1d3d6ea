package server_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server"
	"github.com/steppe-project/steppe/agent/server/apps/replicas"
	"github.com/steppe-project/steppe/agent/server/nodes/reboot"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/access"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/replica/failover"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/transfer"
)

// site is a region of real servers and fake machines. It has the app shop, its database db with the rows "old", and backups.
type site struct {
	t       *testing.T
	ctx     context.Context
	dir     string
	region  *region
	servers []*cluster
	call    rpc.Caller // reaches any server
	running sync.WaitGroup

	// lock guards the fields below, and all fakes. Unlike a mutex, it lets virtual time pass.
	lock     chan struct{}
	machines map[string]*fakeMachine
	// play, if set, is what all tasks do.
	play *play
	// migrations has the allocations that have run a release command. verified has the rows that a trial restore has checked.
	migrations map[string]bool
	verified   string
	// droppedTables has the lines that a rehearsal finds only in its first survey.
	droppedTables string
}

// newSite passes each server's kinds of operations to intercept before that runs.
func newSite(t *testing.T, servers int, intercept func(*cluster, *operations.Kind)) *site {
	s := &site{
		t: t, ctx: t.Context(), dir: t.TempDir(), region: newRegion(t),
		lock: make(chan struct{}, 1), machines: map[string]*fakeMachine{}, migrations: map[string]bool{},
	}
	s.region.volatile = true
	s.region.prepare = func(c *cluster) {
		c.serveReboots()
		for kind := range c.server.Operations().Kinds() {
			intercept(c, kind)
		}
	}
	cfg := server.Config{Past: noHistory, DNSCommand: filepath.Join(s.dir, "dns"), ACL: access.Config{Parse: config.ParsePolicy}}
	s.servers = s.region.start(t, servers, cfg)
	pool := rpc.NewPool(s.region.security, slog.New(slog.DiscardHandler))
	s.call = pool.Servers(func() []string { return seq.Map(s.servers, func(c *cluster) string { return c.addr }) })
	t.Cleanup(pool.Close)
	t.Cleanup(s.running.Wait)
	return s
}

// serveReboots adds the one kind of operation that the agent brings.
func (c *cluster) serveReboots() {
	reboots := reboot.New(reboot.Config{
		Writer: proposal.Writer{Store: c.store, Proposer: c.host},
		Machines: func() (all []msg.RebootMachine) {
			for n := range c.store.Snapshot().Nodes(state.Range{}) {
				all = append(all, msg.RebootMachine{ID: n.ID, Name: n.Name})
			}
			return all
		},
		Store: c.store, Driver: c.server.Operations(), Now: c.host.Now, Voters: func() []msg.RebootMachine { return nil },
		CheckSwitch: func(ctx context.Context, namespace, name string) error {
			return replicas.CheckLoss(ctx, c.call, namespace, name, "-force")
		},
		Order: func(ctx context.Context, r *msg.UpkeepRequest) (*msg.UpkeepStatus, error) {
			return msg.AgentUpkeep.Call(ctx, c.rpc.Node(r.AgentID), r)
		},
		Drain: func(ctx context.Context, r *msg.NodeDrainRequest) error {
			_, err := msg.NodeDrain.Call(ctx, c.call, r)
			return err
		},
	})
	rpc.Handle(c.rpc, msg.NodeReboot, reboots.Start)
	c.tasks = append(c.tasks, reboots.LeaderTask())
}

// open fills the site, and sets up its backups.
func (s *site) open(replicated bool) {
	s.fill(replicated)
	s.setUpBackups()
}

// fill adds the machines and jobs. The app runs on app1, and the database on db1, because the other machines come later.
func (s *site) fill(replicated bool) {
	s.openNetwork()
	s.addMachine("app1", "apps", 500)
	s.addMachine("db1", "data", 8000)
	if replicated {
		s.addMachine("db2", "data", 8000)
	}
	ask(s, msg.AppCreate, &msg.NameRequest{Name: "shop"})
	database := apps.NewDatabase{Engine: "postgres", Name: "db", Replica: replicated, Attachment: apps.Attachment{For: "shop"}}
	ask(s, msg.DatabaseCreate, &msg.DatabaseRequest{Database: database})
	s.release("a")
	s.until("the site serves", func() bool { return s.trouble() == nil })
	s.addMachine("app2", "apps", 500)
	s.addMachine("db3", "data", 8000)
	s.write("old")
}

func (s *site) setUpBackups() {
	ask(s, msg.BackupSetup, &msg.BackupSetupRequest{Setup: backup.Setup{Address: filepath.Join(s.dir, "backups"), Machine: "app2"}})
	s.until("the database has a backup", func() bool { return len(s.state().RestoreWindows(model.DefaultNamespace, "db")) > 0 })
}

// openNetwork turns the network and access control on, as init does.
func (s *site) openNetwork() {
	network := s.state().MeshConfig().OrDefault()
	network.Mode = mesh.On
	if _, err := s.leader().host.Propose(s.ctx, proposal.Of(&fsm.SetMesh{Config: network}), proposal.Of(&fsm.EnableACL{})); err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) locked(do func()) {
	s.lock <- struct{}{}
	defer func() { <-s.lock }()
	do()
}

// later calls do under the lock, unless the test ends first.
func (s *site) later(pause time.Duration, do func()) {
	s.running.Go(func() {
		if wake.Sleep(s.ctx, pause) {
			s.locked(do)
		}
	})
}

// leader returns the server that leads, or else the one that knows most.
func (s *site) leader() *cluster {
	byIndex := func(a, b *cluster) int { return cmp.Compare(a.store.Snapshot().Index(), b.store.Snapshot().Index()) }
	return cmp.Or(leader(s.servers), slices.MaxFunc(s.servers, byIndex))
}

func (s *site) state() *state.Snapshot { return s.leader().store.Snapshot() }

// ask makes a request as a command would, and ends the test if that is refused.
func ask[Req, Resp any](s *site, method rpc.Method[Req, Resp], request *Req) *Resp {
	s.t.Helper()
	out, err := method.Call(s.ctx, s.call, request)
	if err != nil {
		s.fail("%s: %v", method.Name, err)
	}
	return out
}

// until polls for a condition. An operation that needs longer counts as stuck.
func (s *site) until(what string, ok func() bool) {
	s.t.Helper()
	for began := time.Now(); !ok(); time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > 5*time.Minute {
			s.fail("waited in vain until %s", what)
		}
	}
}

func (s *site) fail(format string, args ...any) {
	s.t.Helper()
	s.leader().dump()
	for _, op := range s.operations() {
		s.t.Log(describe(op))
	}
	s.t.Logf("the site has %+v, and the trouble: %v", s.picture(), s.trouble())
	s.t.Fatalf(format, args...)
}

func describe(op *operation.Operation) string {
	return fmt.Sprintf("%s is %s at %s: %s%s %q", op.Kind, op.Status, op.Step, op.Progress, op.Failure, op.Log)
}

// kindRelease is the kind under which a release passes for an operation. Its steps are its statuses.
const kindRelease = "release"

// operations returns those of the app and the machines, and the app's releases. Within a kind, the oldest is first.
func (s *site) operations() []*operation.Operation {
	snap := s.state()
	all := slices.AppendSeq(slices.Collect(snap.OperationsIn("")), snap.OperationsIn(model.DefaultNamespace))
	for _, r := range snap.Releases(model.DefaultNamespace, "shop") {
		op := &operation.Operation{ID: fmt.Sprint(r.Number), Kind: kindRelease, Step: string(r.Status), Log: r.Steps, Failure: r.Failure}
		switch {
		case r.Status.Active():
			op.Status = operation.Running
		case r.WasLive():
			op.Status = operation.Done
		default:
			op.Status = operation.Failed
		}
		all = append(all, op)
	}
	return all
}

// last returns the newest operation of a kind.
func (s *site) last(kind string) *operation.Operation {
	all := seq.Select(s.operations(), func(op *operation.Operation) bool { return op.Kind == kind })
	return all[len(all)-1]
}

// complete waits for the newest operation of a kind, which must succeed.
func (s *site) complete(kind string) {
	s.t.Helper()
	s.until(kind+" ends", func() bool { return !s.last(kind).Status.Active() })
	if s.last(kind).Status != operation.Done {
		s.fail("%s has failed", kind)
	}
}

// shopWith returns the deploy of some code.
func shopWith(code string) *msg.ObjectsWriteRequest {
	j := web(code)
	j.Constraints = []*model.Constraint{{LTarget: "${node.class}", Operand: "=", RTarget: "apps"}}
	g := j.TaskGroups[0]
	g.Networks[0].Mode, g.Update.MinHealthyTime = model.NetworkBridge, time.Second
	if code == brokenCode {
		g.Update.Order = model.OrderStopFirst // so that taking it back has to start the earlier code
	}
	task := g.Tasks[0]
	task.Driver, task.Config, task.Templates, task.Resources.MemoryMB = "docker", map[string]any{"image": "shop:" + code}, nil, 50
	r := fromFiles(deploy("", j), apps.Deploy{})
	r.Variables = nil
	return r
}

func (s *site) release(code string) {
	ask(s, msg.ObjectsWrite, shopWith(code))
	s.complete(kindRelease)
}

// secretOf returns what an allocation gets from its variables.
func (s *site) secretOf(a *model.Allocation) string {
	path, item := apps.Units(a.Job)[0].SecretsPath(true), "DATABASE_URL"
	if apps.IsPostgres(a.Job) {
		path, item = acl.JobVariables+"/"+a.JobID, "password"
	}
	if sealed := s.state().VariableFor(a, a.Namespace, path); sealed != nil {
		if v, err := s.leader().server.Secrets().Open(s.ctx, sealed); err == nil {
			return v.Items[item]
		}
	}
	return ""
}

// processes yields those of all machines. The caller has the lock.
func (s *site) processes(yield func(*fakeProcess) bool) {
	for _, m := range s.machines {
		for _, p := range m.processes {
			if !yield(p) {
				return
			}
		}
	}
}

// volume returns the one that the servers take for the data of db.
func (s *site) volume() *model.HostVolume {
	snap := s.state()
	return seq.Find(slices.Values(snap.VolumesNamed(model.DefaultNamespace, "db-data")), func(v *model.HostVolume) bool { return !snap.IsSpare(v) })
}

// diskOf returns a volume's content, or nil. The caller has the lock.
func (s *site) diskOf(v *model.HostVolume) *disk { return s.machines[v.NodeName].disks[v.ID] }

// write replaces the rows of db, and of its replica.
func (s *site) write(value string) {
	time.Sleep(time.Millisecond) // so that earlier times are before the commit
	s.locked(func() {
		d := s.diskOf(s.volume())
		d.commit(func(rows map[string]string) { rows["app"] = value })
		for p := range s.processes {
			if p.role == failover.Standby {
				p.disk.Log = d.Log
			}
		}
	})
}

// picture is what a user has. The data is read from the disks, also of a machine that is off.
type picture struct {
	// Code and Uses are the app's code and database.
	Code, Uses string
	// Rows are those of db, and Aside those of its server's other databases. Copy has those of all other volumes.
	Rows, Aside, Copy string
	// Closed is set if db refuses apps or is retired, and Source while the URL of an import is stored.
	Closed, Source bool
	// Password is set while that of db is stored, and Dump while its volume has the files of a restore.
	Password, Dump bool
}

var importSource = acl.OwnedVariables("db") + "import"

// isEnding reports whether a namespace is that of a fork which is deleted by itself.
func isEnding(snap *state.Snapshot, namespace string) bool {
	f := repos.ForkOf(snap.Namespace(namespace))
	return f != nil && (f.ExpireTime <= time.Now().UnixNano() || f.Name == repos.RehearsalName)
}

func (s *site) picture() (p picture) {
	snap := s.state()
	if job := snap.Job(model.DefaultNamespace, "web"); job != nil && !job.Stop {
		p.Code, p.Uses = codeOf(job), strings.Join(apps.DatabasesOf(job), " ")
	}
	p.Closed = cmp.Or(snap.Job(model.DefaultNamespace, "db"), &model.Job{}).Meta[transfer.MetaSuccessor] != ""
	p.Source = snap.Variable(model.DefaultNamespace, importSource) != nil
	p.Password = snap.Variable(model.DefaultNamespace, "nomad/jobs/db") != nil
	s.locked(func() {
		for v := range snap.Volumes(state.Range{}) {
			switch d := cmp.Or(s.diskOf(v), newDisk()); {
			case snap.IsSpare(v) || isEnding(snap, v.Namespace):
			case v.Namespace != model.DefaultNamespace || v.Name != "db-data":
				p.Copy += cmp.Or(d.rows()["app"], "nothing")
			default:
				p.Rows, p.Closed = cmp.Or(d.rows()["app"], "nothing"), p.Closed || d.closed
				p.Dump = len(d.files) > 0
				for _, name := range seq.Select(seq.SortedKeys(d.rows()), func(name string) bool { return name != "app" }) {
					p.Aside += d.rows()[name]
				}
			}
		}
	})
	return p
}

// trouble says why a service that should run does not work, or an app cannot log in to its database.
func (s *site) trouble() (err error) {
	snap := s.state()
	s.locked(func() {
		for job := range snap.Jobs(state.Range{}) {
			if !job.Stop && !apps.RunsOnce(job) && !isEnding(snap, job.Namespace) {
				err = errors.Join(err, s.troubleOf(snap, job))
			}
		}
	})
	return err
}

func (s *site) troubleOf(snap *state.Snapshot, job *model.Job) error {
	p := s.serving(snap, job)
	if p == nil {
		return fmt.Errorf("no instance of %s works", job.ID)
	}
	for _, name := range apps.DatabasesOf(job) {
		db := s.serving(snap, snap.Job(job.Namespace, name))
		if db == nil || db.disk.closed || !strings.Contains(p.secret, ":"+db.disk.Password+"@"+name+":") {
			return fmt.Errorf("%s cannot log in to %s", job.ID, name)
		}
	}
	return nil
}

// serving returns a process that does the work of a job, which may be nil, with its present code. The caller has the lock.
func (s *site) serving(snap *state.Snapshot, job *model.Job) *fakeProcess {
	return seq.Find(s.processes, func(p *fakeProcess) bool {
		a := snap.Alloc(p.alloc.ID)
		wanted := job != nil && a != nil && !a.Terminal() && a.Namespace == job.Namespace && a.JobID == job.ID && codeOf(a.Job) == codeOf(job)
		return wanted && p.works() && snap.MayServe(a) && cmp.Or(p.role, failover.Primary) == failover.Primary
	})
}
