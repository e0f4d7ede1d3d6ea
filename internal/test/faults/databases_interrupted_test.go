package faults

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/operation"
)

var (
	allInterruptions = flag.Bool("all-interruptions", false, "have TestInterruptedOperations try every fault at every step")
	interruptEngine  = flag.String("interrupt-engine", "postgres", "the database of TestInterruptedOperations")
)

// The faults.
const (
	commandKilled = "command killed"
	leaderKilled  = "leader killed"
	powerCut      = "power cut"
	cancelled     = "cancelled"
)

// interruptible is an operation on the database shop-db.
type interruptible struct {
	kind  string
	steps []string
	// prepare leaves the database with the old data, and returns the command.
	prepare func(*interrupted) []string
	// replaces is set if the operation brings the new data.
	replaces bool
	// mayFail has the steps at which a fault may end the operation, because it needs the command or cannot be repeated safely.
	mayFail []string
	// sample is the step and the fault of a short run.
	sample [2]string
	// onlyFor names the engine, unless the operation is for all.
	onlyFor string
	// cancellable has the steps at which it is also cancelled.
	cancellable []string
	// after, if set, makes shop-db the app's database again.
	after func(*interrupted, *operation.Operation)
}

var interruptibles = []interruptible{
	{
		kind: "db password", steps: []string{"generate", "restart", "apps"}, sample: [2]string{"generate", leaderKilled},
		prepare: func(s *interrupted) []string {
			s.oldURL = s.inApp(`echo "$URL"`)
			return []string{"db", "password", "shop-db"}
		},
	},
	{
		kind: "db restore", steps: []string{"prepare", "upload", "load", "check", "swap", "finish"}, sample: [2]string{"swap", powerCut},
		replaces: true, mayFail: []string{"prepare", "upload"},
		prepare: func(s *interrupted) []string {
			file := filepath.Join(s.dir, "shop.dump")
			s.withNewData(func() { s.cli("db", "dump", "shop-db", file) })
			return []string{"db", "restore", "-yes", "shop-db", file}
		},
	},
	{
		kind: "db upgrade", onlyFor: "postgres", sample: [2]string{"dump", powerCut},
		steps:       []string{"create", "inspect", "close", "dump", "load", "check", "swap", "compare", "switch", "retire", "apps"},
		cancellable: []string{"create", "inspect", "close", "dump", "load", "check", "swap", "compare"},
		prepare: func(s *interrupted) []string {
			s.successor = fmt.Sprint("next-", s.newest().CreateIndex)
			version := s.inApp(`echo "$PG_MAJOR"`)
			return []string{"db", "upgrade", "-yes", "-version", version, "-image", dbimages.Name("postgres"), "-name", s.successor, "shop-db"}
		},
		after: (*interrupted).leaveSuccessor,
	},
	{
		kind: "db import", onlyFor: "postgres", steps: []string{"prepare", "dump", "load", "check", "compare", "forget", "swap", "finish"},
		replaces: true, mayFail: []string{"prepare", "dump", "check", "compare"}, // a power cut also strikes the source
		prepare: func(s *interrupted) []string {
			source := strings.Replace(s.inApp(`echo "$URL"`), "/app?", "/source?", 1)
			s.inApp(`psql "$URL" -qc 'drop database if exists source with (force)' -c 'create database source'`)
			s.inApp(`URL=$2; `+clients["postgres"][0], "new", source)
			return []string{"db", "import", "-yes", "shop-db", source}
		},
	},
	{
		kind: "job restore", steps: []string{"restore", "start", "apps"}, sample: [2]string{"restore", commandKilled},
		replaces: true, mayFail: []string{"restore"},
		prepare: func(s *interrupted) []string {
			s.withNewData(func() { s.cli("backup", "run") })
			s.cli("db", "password", "shop-db") // the backup has an earlier one
			return []string{"job", "restore", "-yes", "shop-db"}
		},
	},
	{
		kind: "app restore", steps: []string{"stop", "restore", "start", "release", "apps"}, replaces: true, mayFail: []string{"restore"},
		prepare: func(s *interrupted) []string {
			s.withNewData(func() { s.cli("backup", "run") })
			s.cli("env", "set", "shop", "AFTER="+s.newest().ID) // a release that the backup does not fit
			s.cli("db", "password", "shop-db")
			return []string{"app", "restore", "-yes", "shop"}
		},
	},
	{
		kind: "app delete", steps: []string{"data"},
		prepare: func(*interrupted) []string { return []string{"app", "delete", "-yes", "shop"} },
	},
	{
		kind: "volume promote", steps: []string{"promote", "start", "apps"}, sample: [2]string{"start", commandKilled},
		replaces: true, mayFail: []string{"promote"},
		prepare: func(s *interrupted) []string {
			s.withNewData(s.makeStandby)
			s.cli("db", "password", "shop-db")
			return []string{"volume", "promote", "-yes", "-force", "shop-db-data"}
		},
	},
	{
		kind: "node reboot", steps: []string{"check", "drain", "stop", "reboot", "boot", "reopen"}, sample: [2]string{"stop", commandKilled},
		prepare: func(s *interrupted) []string {
			return []string{"node", "reboot", "-yes", "-data-dir", s.first.DataDir, s.machine().Name}
		},
	},
}

// clients has for each engine a script that writes $1 to two places, and one that prints both. They log in with the app's $URL.
var clients = map[string][2]string{
	"postgres": {
		`psql "$URL" -qc "drop table if exists a, b; create table a as select '$1' v; create table b as table a"`,
		`psql "$URL" -AtF ' ' -c 'select * from a, b'`,
	},
	"mariadb": {
		mariaDBLogin + `-e "create or replace table a as select '$1' v; create or replace table b as select * from a"`,
		mariaDBLogin + `-Ne "select concat(a.v, ' ', b.v) from a, b"`,
	},
	"valkey": {
		`valkey-cli --no-auth-warning -e -u "$URL" mset a "$1" b "$1" && sleep 2`, // it writes its log to disk each second
		`both=$(valkey-cli --no-auth-warning -e -u "$URL" mget a b) && echo $both`,
	},
}

const mariaDBLogin = `password=${URL#*app:}; MYSQL_PWD=${password%@*} mariadb -h shop-db -u app app `

// interrupted is a cluster of three machines, with an app, its database and backups.
type interrupted struct {
	*upkept
	hold   string // the file that names the step whose end is held back
	oldURL string
	// successor is the database that an upgrade makes.
	successor string
}

// TestInterruptedOperations interrupts each operation. Afterwards the app can log in, and the data is wholly the old or wholly the new.
func TestInterruptedOperations(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	s := newInterrupted(t)
	for _, op := range interruptibles {
		for _, step := range op.steps {
			for _, fault := range []string{commandKilled, leaderKilled, powerCut, cancelled} {
				applies := (op.onlyFor == "" || op.onlyFor == *interruptEngine) && (fault != cancelled || slices.Contains(op.cancellable, step))
				if !applies || !*allInterruptions && op.sample != [2]string{step, fault} {
					continue
				}
				passed := t.Run(op.kind+"/"+step+"/"+fault, func(sub *testing.T) {
					s.t = sub
					defer func() { s.t = t }()
					s.interrupt(op, step, fault)
				})
				if !passed {
					return
				}
			}
		}
	}
}

// newInterrupted runs the commands of setUp before it makes the app.
func newInterrupted(t *testing.T, setUp ...[]string) *interrupted {
	image := must(dbimages.Archive(*interruptEngine))
	s := &interrupted{hold: filepath.Join(t.TempDir(), "hold")}
	s.upkept = newUpkeptAt(t, 3, 0, feature.Newest, "STEPPE_FAULTS_HOLD_STEP="+s.hold)
	for _, a := range s.nodes[1:] {
		a.UseToken(s.first.API.Config().Token)
	}
	s.Await("the image is loaded", 2*Patience, func() error {
		out, err := s.first.CLI("image", "load", image)
		return errors.Join(err, errorIf(err != nil, out))
	})
	for _, command := range setUp {
		s.cli(command...)
	}
	s.cli("run", "-name", "shop", "-init", "-entrypoint", "", dbimages.Name(*interruptEngine), "sleep", "9999")
	create := []string{"db", "create", *interruptEngine, "-for", "shop", "-variable", "URL", "-name", "shop-db", "-image", dbimages.Name(*interruptEngine)}
	if *interruptEngine == "postgres" { // an upgrade checks it
		create = append(create, "-version", s.inApp(`echo "$PG_MAJOR"`))
	}
	s.cli(create...)
	s.cli("backup", "init", "-node", s.first.Name, filepath.Join(s.dir, "backups"))
	s.write("old")
	return s
}

func errorIf(is bool, text string) error {
	if is {
		return errors.New(text)
	}
	return nil
}

func (s *interrupted) tryInApp(script string, args ...string) (string, error) {
	out, err := s.first.CLI(append([]string{"exec", "shop", "--", "sh", "-c", script, "sh"}, args...)...)
	return strings.TrimSpace(out), errors.Join(err, errorIf(err != nil, out))
}

// inApp repeats a script until it succeeds, since the app or its way to the database may be coming back.
func (s *interrupted) inApp(script string, args ...string) (out string) {
	s.t.Helper()
	s.Await("the app can log in", 2*Patience, func() (err error) {
		out, err = s.tryInApp(script, args...)
		return err
	})
	return out
}

func (s *interrupted) write(value string) { s.inApp(clients[*interruptEngine][0], value) }

func (s *interrupted) withNewData(save func()) {
	s.write("new")
	save()
	s.write("old")
}

func (s *interrupted) makeStandby() {
	s.cli("volume", "set", "-standby=false", "shop-db-data")
	s.Await("the earlier standby is gone", 2*Patience, func() error { return errorIf(s.volume().Standby != nil, "it is there") })
	s.cli("volume", "set", "-standby", "-standby-interval", "1h", "-max-pause", "1m", "shop-db-data")
	s.Await("the standby is whole", 4*Patience, func() error {
		standby := s.volume().Standby
		return errorIf(standby == nil || standby.At == 0, fmt.Sprintf("%+v", standby))
	})
}

func (s *interrupted) volume() (v *model.HostVolume) {
	s.Await("the database's volume is read", Patience, func() error {
		all, _, err := s.first.API.Volumes().List(short(), nil)
		for _, each := range all {
			if each.Name == "shop-db-data" {
				v, _, err = s.first.API.Volumes().Get(short(), each.ID, nil)
			}
		}
		return errors.Join(err, errorIf(v == nil, "it is not listed"))
	})
	return v
}

// machine returns the one that has the database.
func (s *interrupted) machine() *Agent {
	name := s.volume().NodeName
	return s.nodes[slices.IndexFunc(s.nodes, func(a *Agent) bool { return a.Name == name })]
}

// newest returns the newest operation, and meanwhile does what a machine's reboot_command has asked for.
func (s *interrupted) newest() *operation.Operation {
	for _, a := range s.nodes {
		if os.Remove(s.file(a, "rebooting")) == nil {
			a.PowerOff()
			a.Start()
		}
	}
	all, _, err := s.first.API.Operations().List(short(), nil)
	if err != nil || len(all) == 0 {
		return &operation.Operation{}
	}
	return all[0]
}

func (s *interrupted) interrupt(kind interruptible, step, fault string) {
	defer s.describeIfFailed()
	args := kind.prepare(s)
	machine, before := s.machine(), s.newest().ID
	boots := machine.boot
	s.must(os.WriteFile(s.hold, []byte(step), 0o600))
	cmd := s.first.command(false, args...)
	cmd.Env = append(append(os.Environ(), "STEPPE_ADDR="+s.first.URL()), s.first.Env...)
	var said strings.Builder
	cmd.Stdout, cmd.Stderr = &said, &said
	s.must(cmd.Start())
	defer func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
		s.t.Logf("steppe %s\n%s", strings.Join(args, " "), &said)
	}()

	var op *operation.Operation
	s.Await("the operation is at the step "+step, 4*Patience, func() error {
		op = s.newest()
		return errorIf(op.ID == "" || op.ID == before || op.Step != step, fmt.Sprintf("%+v", op))
	})
	switch fault {
	case commandKilled:
		_ = cmd.Process.Kill() // that of a reboot ends early if its own machine goes down
	case leaderKilled:
		s.killLeader()
	case powerCut:
		machine.PowerOff()
		machine.Start()
	case cancelled:
		must(s.first.API.Operations().Cancel(short(), op, false))
	}
	s.must(os.Remove(s.hold))
	s.Await("the operation has ended", 8*Patience, func() error {
		op = s.newest()
		return errorIf(op.ID == "" || op.Status.Active(), fmt.Sprintf("%+v", op))
	})
	s.ready()
	s.judge(kind, op, step, fault)
	if again := machine.boot - boots; kind.kind == "node reboot" && (again < 1 || again > 1 && fault != powerCut) {
		s.t.Errorf("the machine has booted %d times", again)
	}
}

// describeIfFailed logs what the agents' logs do not have.
func (s *interrupted) describeIfFailed() {
	if !s.t.Failed() {
		return
	}
	for _, args := range [][]string{{"status", "shop"}, {"status", "shop-db"}, {"timeline", "shop-db"}, {"logs", "-n", "60", "shop-db"}} {
		out, _ := s.first.CLI(args...) // the output has the error
		s.t.Logf("steppe %s\n%s", strings.Join(args, " "), out)
	}
}

func (s *interrupted) killLeader() {
	var leader *Agent
	s.Await("there is a leader", Patience, func() (err error) {
		leader, err = s.first.Leader()
		return err
	})
	defer leader.KeepMounts()()
	leader.Signal(syscall.SIGKILL)
	other := s.nodes[(slices.Index(s.nodes, leader)+1)%len(s.nodes)]
	s.Await("another server leads", 2*Patience, func() error {
		next, err := other.Leader()
		return errors.Join(err, errorIf(next == leader, "not yet"))
	})
	leader.Start()
}

func (s *interrupted) judge(kind interruptible, op *operation.Operation, step, fault string) {
	done, status := op.Status == operation.Done, operation.Done
	if fault == cancelled {
		status = operation.Cancelled
	}
	if op.Kind != kind.kind || op.Status != status && !slices.Contains(kind.mayFail, step) {
		s.t.Fatalf("got %+v, want a %s that is %s", op, kind.kind, status)
	}
	if kind.kind == "app delete" {
		s.cli("undo", "app", "shop")
	}
	if strings.Contains(strings.Join(op.Log, "\n"), "shop stays stopped") {
		s.cli("job", "start", "shop")
	}
	got, want := s.inApp(clients[*interruptEngine][1]), "old old"
	if done && kind.replaces {
		want = "new new"
	}
	undecided := strings.Contains(op.Failure, "either its old data or the backup") && got == "new new"
	if got != want && !undecided {
		s.t.Fatalf("the app reads %q, want %q after %+v", got, want, op)
	}
	if kind.kind == "db password" {
		if _, err := s.tryInApp(`URL=$1; `+clients[*interruptEngine][1], s.oldURL); err == nil {
			s.t.Fatal("the earlier password still works")
		}
	}
	if kind.after != nil {
		kind.after(s, op)
	}
	s.write("old")
}

// leaveSuccessor checks that exactly one of the two databases is left to the app, and goes back to the old one.
func (s *interrupted) leaveSuccessor(op *operation.Operation) {
	done := op.Status == operation.Done
	if url := s.inApp(`echo "$URL"`); strings.Contains(url, "@"+s.successor+":") != done {
		s.t.Fatalf("the app has the URL %s after %+v", url, op)
	}
	if _, _, err := s.first.API.Jobs().Get(short(), s.successor, nil); (err == nil) != done {
		s.t.Fatalf("reading the job %s: got %v after %+v", s.successor, err, op)
	}
	if done {
		s.write("new")
		s.cli("db", "reopen", "shop-db")
		s.cli("db", "attach", "-variable", "URL", "shop-db", "shop")
		s.cli("db", "delete", s.successor)
		if got := s.inApp(clients["postgres"][1]); got != "old old" {
			s.t.Fatalf("the old database has %q", got)
		}
	}
}
