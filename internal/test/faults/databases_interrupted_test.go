package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/operation"
)

// The faults.
const (
	commandKilled = "command killed"
	leaderKilled  = "leader killed"
	powerCut      = "power cut"
)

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
	engine string
}

// TestInterruptedOperations interrupts each operation once for each engine. TestInterruptions of agent/server tries all steps and
// faults on fakes, which this one keeps honest.
func TestInterruptedOperations(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	for _, engine := range seq.SortedKeys(clients) {
		t.Run(engine, func(t *testing.T) {
			s := newInterrupted(t, engine)
			for _, op := range interruptibles {
				if t.Failed() || op.onlyFor != "" && op.onlyFor != engine {
					continue
				}
				t.Run(op.kind, func(sub *testing.T) {
					s.t = sub
					defer func() { s.t = t }()
					s.interrupt(op)
				})
			}
		})
	}
}

func newInterrupted(t *testing.T, engine string) *interrupted {
	image := must(dbimages.Archive(engine))
	s := &interrupted{engine: engine, hold: filepath.Join(t.TempDir(), "hold")}
	s.upkept = newUpkeptAt(t, 3, 0, feature.Newest, "STEPPE_FAULTS_HOLD_STEP="+s.hold)
	for _, a := range s.nodes[1:] {
		a.UseToken(s.first.API.Config().Token)
	}
	s.Await("the image is loaded", 2*Patience, func() error {
		out, err := s.first.CLI("image", "load", image)
		return errors.Join(err, errorIf(err != nil, out))
	})
	if engine == "postgres" { // replicas and forks need the network, and the other engines try a cluster without it
		s.cli("network", "enable", "-range", networkRange)
	}
	s.cli("run", "-name", "shop", "-init", "-entrypoint", "", dbimages.Name(engine), "sleep", "9999")
	create := []string{"db", "create", engine, "-for", "shop", "-variable", "URL", "-name", "shop-db", "-image", dbimages.Name(engine)}
	if engine == "postgres" { // an upgrade checks it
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

func (s *interrupted) write(value string) { s.inApp(clients[s.engine][0], value) }

func (s *interrupted) withNewData(save func()) {
	s.write("new")
	save()
	s.write("old")
}

func (s *interrupted) makeStandby() {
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

func (s *interrupted) interrupt(kind interruptible) {
	defer s.describeIfFailed()
	args := kind.prepare(s)
	machine, leader, before := s.machine(), s.awaitLeader(), s.newest().ID
	boots, spared := machine.boot, seq.Find(slices.Values(s.nodes), func(a *Agent) bool { return a != machine && a != leader })
	s.must(os.WriteFile(s.hold, []byte(kind.step), 0o600))
	cmd := spared.command(false, args...)
	cmd.Env = append(append(os.Environ(), "STEPPE_ADDR="+spared.URL(), "NOMAD_TOKEN="+spared.API.Config().Token), spared.Env...)
	var said strings.Builder
	cmd.Stdout, cmd.Stderr = &said, &said
	s.must(cmd.Start())
	kill := func() { _ = cmd.Process.Kill() } // it may have ended
	defer func() {
		kill()
		_ = cmd.Wait()
		s.t.Logf("steppe %s\n%s", strings.Join(args, " "), &said)
	}()

	s.Await("the operation is at the step "+kind.step, 4*Patience, func() error {
		op := s.newest()
		return errorIf(op.ID == "" || op.ID == before || op.Step != kind.step, fmt.Sprintf("%+v", op))
	})
	switch kind.fault {
	case commandKilled:
		kill()
	case leaderKilled:
		s.killLeader()
	case powerCut:
		machine.PowerOff()
		machine.Start()
		s.inApp("true") // the operation does not answer for an app that was on that machine
	}
	s.ready()
	s.must(os.Remove(s.hold))
	if kind.fault == commandKilled {
		s.awaitEnd()
	} else {
		defer time.AfterFunc(8*Patience, kill).Stop()
		s.must(cmd.Wait())
	}
	s.judge(kind)
	if again := machine.boot - boots; kind.kind == "node reboot" && again != 1 {
		s.t.Errorf("the machine has booted %d times", again)
	}
}

func (s *interrupted) awaitEnd() (op *operation.Operation) {
	s.Await("the operation has ended", 8*Patience, func() error {
		op = s.newest()
		return errorIf(op.ID == "" || op.Status.Active(), fmt.Sprintf("%+v", op))
	})
	return op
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

func (s *interrupted) awaitLeader() (leader *Agent) {
	s.Await("there is a leader", Patience, func() (err error) {
		leader, err = s.first.Leader()
		return err
	})
	return leader
}

func (s *interrupted) killLeader() {
	leader := s.awaitLeader()
	defer leader.KeepMounts()()
	leader.Signal(syscall.SIGKILL)
	other := s.nodes[(slices.Index(s.nodes, leader)+1)%len(s.nodes)]
	s.Await("another server leads", 2*Patience, func() error {
		next, err := other.Leader()
		return errors.Join(err, errorIf(next == leader, "not yet"))
	})
	leader.Start()
}

// judge checks the operation's "ok" once, with no retry.
func (s *interrupted) judge(kind interruptible) {
	if op := s.newest(); op.Kind != kind.kind || op.Status != operation.Done {
		s.t.Fatalf("got %+v, want a %s that is done", op, kind.kind)
	}
	if kind.undo != nil {
		kind.undo(s)
		s.inApp(clients[s.engine][1]) // an undo does not wait for the app
	}
	if kind.replaces {
		s.reads("new")
	} else {
		s.reads("old")
	}
	if kind.after != nil {
		kind.after(s)
	}
	s.write("old")
}

func (s *interrupted) reads(value string) {
	s.t.Helper()
	want := value + " " + value
	if got, err := s.tryInApp(clients[s.engine][1]); got != want {
		s.t.Fatalf("the app reads %q, %v, want %q", got, err, want)
	}
}
