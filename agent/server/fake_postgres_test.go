package server_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// The fake PostgreSQL recognizes the leader's scripts by a phrase. A script that it does not know fails the test, and a query that it
// does not know has no rows. TestInterruptedOperations of package faults shows that the real one behaves alike.

// sourceRows are those of the server from which a database is imported.
const sourceRows = "new"

func dumpOf(rows string) string {
	return "\\connect app\nCREATE TABLE t AS SELECT 'rows:" + rows + "';\n-- PostgreSQL database dump complete\n"
}

func (m *fakeMachine) startPostgres(p *fakeProcess) {
	id := p.alloc.Volumes[0].ID
	m.disks[id] = cmp.Or(m.disks[id], newDisk())
	p.disk = m.disks[id]
	switch {
	case !apps.Replicated(p.alloc.Job):
		p.setUp()
	case p.disk.follows != "":
		p.role = failover.Standby
	default:
		p.role = failover.Waiting
	}
}

// setUp does the work of the image's entrypoint, and of the hook that sets the password.
func (p *fakeProcess) setUp() {
	p.disk.Password = p.secret
	if len(p.disk.Log) == 0 {
		p.disk.commit(func(rows map[string]string) { rows["app"] = "" })
	}
}

// script is a command in a container.
type script struct {
	*fakeProcess
	site        *site
	text, input string
	args        []string
}

func (c *script) has(phrase string) bool {
	return strings.Contains(c.text, phrase) || strings.Contains(c.input, phrase)
}

// wordAfter returns the name that follows a phrase in a text.
func wordAfter(text, phrase string) string {
	_, rest, _ := strings.Cut(text, phrase)
	return strings.TrimSuffix(rest, strings.TrimLeft(rest, "abcdefghijklmnopqrstuvwxyz0123456789_"))
}

// exec answers msg.ClientExec.
func (m *fakeMachine) exec(_ context.Context, stream *rpc.Stream[msg.ExecOutput, msg.ExecInput]) error {
	in, err := stream.Recv()
	if err != nil {
		return err
	}
	start := in.Start
	c := &script{site: m.site, text: start.Command[2], args: start.Command[min(4, len(start.Command)):]}
	for !in.StdinEnd {
		if in, err = stream.Recv(); err != nil {
			return err
		}
		c.input += string(in.Stdin)
	}
	out, code := "", 137
	m.site.locked(func() {
		if c.fakeProcess = m.processes[start.AllocID]; c.fakeProcess != nil {
			out, code = c.run()
		}
	})
	if err := stream.Send(&msg.ExecOutput{Stdout: []byte(out)}); err != nil {
		return err
	}
	return stream.Send(&msg.ExecOutput{Exited: true, ExitCode: code})
}

// run has the scripts that need no server.
func (c *script) run() (out string, code int) {
	if c.has(`mkdir -p -m 755 "$work"`) {
		c.disk.files["."] = "directory"
	}
	switch d := c.disk; {
	case d == nil: // an app, which is asked for the files that it has written
	case c.has(`rm -rf "$work"`):
		clear(d.files)
	case c.has("exec stat -f"):
		return "1000000 2000000 4096", 0
	case (c.has("dd of=") || c.has("pg_dump -w")) && d.files["."] == "":
		c.site.t.Errorf("this script writes into a directory that its volume lacks:\n%s", c.text)
		return "", 1
	case c.has("dd of="):
		d.files[c.args[2]] = c.input
	case c.has("stat -c"):
		return fmt.Sprint(len(d.files["dump"])), 0
	case c.has("dd if="):
		const block = 64 << 10
		skip, _ := strconv.Atoi(c.args[1])
		count, _ := strconv.Atoi(c.args[2])
		return string(d.segment((skip + count) * block)[skip*block:]), 0
	case c.has("pg_dump -w"):
		d.files["dump"] = dumpOf(sourceRows)
	case c.has("PGHOST=source"):
		return c.query(), 0
	case c.has(`--use-list "$work/schema"`):
		return dumpOf(""), 0
	case strings.HasSuffix(c.text, "\n:"), c.has(`"$work/list"`), c.has(`cat "$PGDATA/$1"`), c.has(`cat >"$1.steppe"`):
	case !c.works() || c.role == failover.Waiting:
		return "", 2
	default:
		return c.runClient()
	}
	return "", 0
}

// runClient has the scripts that log in to the server.
func (c *script) runClient() (out string, code int) {
	switch d := c.disk; {
	case c.has("password=$(cat)"):
		if c.input != c.secret || c.input != d.Password || d.closed {
			return "", 2
		}
	case c.has("edit pg_hba.conf"):
		d.closed = c.has("reject")
	case c.has("pg_amcheck"):
		c.site.verified = d.rows()["app"]
	case c.has("pg_dumpall"):
		return dumpOf(d.rows()["app"]), 0
	case c.has("-f names.sql") && slices.Contains(c.args, "dump"), c.has("--use-list rows"):
		into := wordAfter(d.files["names.sql"], "steppe_database_0 ")
		d.commit(func(rows map[string]string) { rows[into] += wordAfter(d.files["dump"], "rows:") })
	case c.has(`cat "$kept"`): // the tables before a rehearsal
		return c.site.droppedTables, 0
	case c.has("steppe-survey"):
	case c.has("json_object_agg"): // a rehearsal's locks
		return "{}\n", 0
	case c.has("psql"):
		return c.query(), 0
	default:
		c.site.t.Errorf("the fake PostgreSQL does not know this script:\n%s", c.text)
	}
	return "", 0
}

func (c *script) query() string {
	d := c.disk
	named := func(prefix string) []string {
		return seq.Select(seq.SortedKeys(d.rows()), func(name string) bool { return strings.HasPrefix(name, prefix) })
	}
	first := wordAfter(c.input, "E'")
	switch {
	case c.has("steppe_log"):
		d.hasSlot = d.hasSlot || c.has("pg_create_physical_replication_slot")
		if c.role != failover.Standby {
			return fmt.Sprintf("%d|%s|%[2]s|%.1s|%d|1|", time.Now().UnixMicro(), postgres.FormatPosition(d.position()), fmt.Sprint(d.hasSlot), segmentBytes)
		}
	case c.has("DROP DATABASE"):
		d.commit(func(rows map[string]string) {
			maps.DeleteFunc(rows, func(name, _ string) bool { return strings.HasPrefix(name, first) })
		})
	case c.has("RENAME TO"):
		for _, waiting := range named(first) {
			d.commit(func(rows map[string]string) {
				rows[wordAfter(c.input, "\\gset\nSELECT E'")+"1"], rows["app"] = rows["app"], rows[waiting]
				delete(rows, waiting)
			})
		}
	case c.has("SELECT coalesce(d.oid, 0)"), c.has("SELECT datname FROM pg_database WHERE strpos"):
		return strings.Join(named(first), "\n")
	case c.has("SELECT substring(datname"):
		return strings.Join(seq.Map(named("steppe_earlier_"), func(name string) string { return strings.TrimSuffix(name, "1") }), "\n")
	case c.has("SELECT datname FROM pg_database WHERE datallowconn"):
		return "app"
	case c.has("server_version_num"):
		return c.alloc.Job.Meta[apps.MetaVersion] + " 1000"
	case c.has("'the table '") && c.has("PGHOST=source"):
		return fmt.Sprintf(`["the table t", %q]`, sourceRows)
	case c.has("'the table '"):
		return fmt.Sprintf(`["the table t", %q]`, d.rows()[wordAfter(c.input, "dbname=''")])
	case c.has("count(pg_terminate_backend"):
		return "0"
	}
	return ""
}
