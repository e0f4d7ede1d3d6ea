package faults

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/operation"
)

// keeperJob has a volume, with further settings, and a shell to look at it.
const keeperJob = `job "%[1]s" {
  group "%[1]s" {
    update { min_healthy_time = "100ms" }
    volume "data" {
      source = "%[1]s-data"
      create = true
      %[3]s
    }
    task "%[1]s" {
      driver = "docker"
      config {
        image      = %[2]q
        entrypoint = ["sleep", "999999"]
        init       = true
        tmpfs      = ["/var/lib/postgresql/data"]
      }
      volume_mount {
        volume      = "data"
        destination = "/data"
      }
      env = { MARK }
    }
  }
}`

// newCrowded returns a cluster in which m2 has all data. files has a standby that is newer than its backup, wiki has only a backup,
// cache has no copy, and the log of shop-db has a row that its backup lacks.
func newCrowded(t *testing.T) *paired {
	image, archive := dbimages.Name("postgres"), must(dbimages.Archive("postgres"))
	p := newPairedMachines(t, false)
	p.eventually("image", "load", archive)
	others := func(option string) {
		p.cli("node", "eligibility", option, "m1")
		p.cli("node", "eligibility", option, "m3")
	}
	write := func(job, text string) { p.eventually("exec", job, "sh", "-c", "echo "+text+" >/data/file; sync") }
	others("-disable")
	for job, settings := range map[string]string{"files": "standby = true\nstandby_interval = \"5s\"", "wiki": "", "cache": "backup = false"} {
		p.run(fmt.Sprintf(keeperJob, job, image, settings))
	}
	p.cli("db", "create", "postgres", "-name", "shop-db", "-image", image)
	p.sql("shop-db", "CREATE TABLE t AS SELECT 'saved' AS v")
	for _, job := range []string{"files", "wiki", "cache"} {
		write(job, "saved")
	}
	others("-enable")
	p.cli("backup", "init", "-node", "m1", filepath.Join(p.dir, "backups"))
	p.eventually("backup", "run")
	write("files", "later")
	p.sql("shop-db", "UPDATE t SET v = 'later'")
	written := time.Now()
	p.cli("db", "restore", "shop-db", "-at", written.Format(time.RFC3339Nano), "-name", "shipped", "-detach") // which ships the log
	p.cli("operation", "cancel", "shipped")
	p.poll("the standby has the later write", 4*Patience, func() error {
		all, _, err := p.nodes[0].API.Volumes().List(short(), nil)
		for _, v := range all {
			if v.Name == "files-data" && v.Standby != nil && v.Standby.At > written.UnixNano() {
				return nil
			}
		}
		return errors.Join(err, errors.New("it is older"))
	})
	return p
}

func TestNodeLost(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	p := newCrowded(t)
	p.prints(false, "whatif -lose any", `^if m2 is lost: files is down until you act, and loses up to \d+ minutes? of writes to files-data$`,
		`^if m2 is lost: wiki is down until you act, .*\n  cure: steppe volume set -standby wiki-data$`,
		"^if m2 is lost: cache .* loses all data in cache-data$",
		`^if m2 is lost: shop-db is down .*\n  cure: steppe set -replica shop-db$`)
	p.prints(true, "app status wiki", "^if m2 is lost: wiki is down")
	p.prints(false, "node lost -yes m2", "m2 is alive, so nothing was changed")
	p.prints(false, "node lost -yes m9", `knows no machine "m9"`)

	p.nodes[1].PowerOff()
	var command string
	p.poll("an alert names the command", 4*Patience, func() error {
		out, err := p.nodes[0].CLI("alert", "list", "-json")
		command = regexp.MustCompile(`node lost [0-9a-f]{8}`).FindString(out)
		return errors.Join(err, errorIf(command == "", out))
	})
	p.prints(true, command+" -dry-run", "loses its vote", "^files: volume files-data comes back from its standby",
		"^wiki: volume wiki-data comes back from its backup", "cache: volume cache-data does not come back, because it has no replica")
	op := p.loseInterrupted(command)
	p.prints(false, "operation status -follow "+op.ID, `^files: volume files-data is on m[13], from its standby\. Writes after .* are lost: up to `,
		`^shop-db: volume shop-db-data is on m[13], from its backup`, "Servers that vote: 2", "some data is not back: cache-data")
	p.prints(true, "exec files cat /data/file", "^later$")
	p.prints(true, "exec wiki cat /data/file", "^saved$")
	if got := p.sql("shop-db", "TABLE t"); got != "later" {
		t.Errorf("the database has %q, and not the row from its log", got)
	}

	t.Log("the machine is forgotten, but its name still leads to what is left")
	p.prints(false, "node lost -yes m2", "some data is not back: cache-data")
	p.prints(true, "node lost -yes -empty m2", "cache-data was given up")
	p.prints(true, "exec cache test ! -e /data/file")
	p.prints(false, "node lost -yes m2", "knows no machine")

	t.Log("the machine returns")
	p.nodes[1].Start()
	p.poll("m2 knows that it is out", 4*Patience, func() error {
		if slices.ContainsFunc(p.containers(), func(c container) bool { return c.machine == p.nodes[1] }) {
			t.Fatal("m2 runs the database with its old data")
		}
		out, _ := p.nodes[1].CLI("doctor")
		return errorIf(!strings.Contains(out, "the cluster has removed this node"), out)
	})
	for _, command := range []string{"node status", "operator raft list-peers", "alert list"} {
		if out := p.cli(strings.Fields(command)...); strings.Contains(out, " m2") || strings.Contains(out, "m2.") {
			t.Errorf("%s prints:\n%s", command, out)
		}
	}
	p.prints(true, "exec files cat /data/file", "^later$")

	t.Log("another server dies, which leaves no majority")
	p.nodes[1].PowerOff()
	p.nodes[2].PowerOff()
	p.poll("the command names the way to a majority", 4*Patience, func() error {
		out, _ := p.nodes[0].CLI("node", "lost", "-yes", "m3")
		return errorIf(!strings.Contains(out, "steppe operator raft recover"), out)
	})
}

func TestNodeLostWithTheBackups(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	p := newPairedMachines(t, false)
	p.eventually("image", "load", must(dbimages.Archive("postgres")))
	p.cli("node", "eligibility", "-disable", "m1")
	p.cli("node", "eligibility", "-disable", "m3")
	p.run(fmt.Sprintf(keeperJob, "wiki", dbimages.Name("postgres"), ""))
	p.eventually("exec", "wiki", "true")
	p.cli("node", "eligibility", "-enable", "m1")
	p.cli("backup", "init", "-node", "m2", filepath.Join(p.dir, "backups"))
	p.eventually("backup", "run")
	p.prints(false, "backup status -check", "ON ITS OWN MACHINE")
	p.prints(false, "whatif -lose any", "^if m2 is lost: all backups are lost", "^if m2 is lost: wiki .* loses all data in wiki-data")

	p.nodes[1].PowerOff()
	p.eventually("node", "lost", "-dry-run", "m2")
	p.prints(false, "backup status -check", "the machine with its backups is down or gone")
	p.prints(true, "node lost -yes -empty m2", "wiki-data was given up")
}

// loseInterrupted runs node lost, and kills the leader at the end of each step, so that every step runs twice.
func (p *paired) loseInterrupted(command string) *operation.Operation {
	hold, op := filepath.Join(p.dir, "hold"), &operation.Operation{}
	active := 0
	await := func(what string, reached func() bool) {
		p.poll(what, 8*Patience, func() error {
			all, _, err := p.nodes[0].API.Operations().List(short(), nil)
			op = cmp.Or(seq.Find(slices.Values(all), func(o *operation.Operation) bool { return o.Kind == "node lost" }), op)
			active = len(seq.Select(all, func(o *operation.Operation) bool { return o.Status.Active() }))
			return errors.Join(err, errorIf(!reached(), fmt.Sprintf("%+v", op)))
		})
	}
	for i, step := range []string{"remove", "begin", "data", "apps", "report"} {
		p.must(os.WriteFile(hold+".new", []byte(step), 0o600))
		p.must(os.Rename(hold+".new", hold))
		if i == 0 {
			p.prints(true, command+" -yes -detach")
		}
		await("the step "+step, func() bool { return op.Step == step })
		time.Sleep(time.Second) // in which the step does its work
		leader := must(p.nodes[0].Leader())
		release := leader.KeepMounts()
		leader.Signal(syscall.SIGKILL)
		leader.Start()
		release()
		p.eventually("node", "eligibility", "-enable", "m1") // which needs a leader
		await("the restores, which have a step apps too, end", func() bool { return step != "data" || active == 1 })
	}
	p.must(os.Remove(hold))
	await("the operation ends", func() bool { return !op.Status.Active() })
	return op
}
