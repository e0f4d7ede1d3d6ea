package faults

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

var (
	postgresTurns = flag.Int("postgres-turns", 5, "how often BenchmarkPostgres measures each figure")
	postgresLoad  = flag.Int("postgres-seconds", 15, "the length of each run of pgbench in BenchmarkPostgres")
	postgresMB    = flag.Int("postgres-mb", 2048, "the size of the database that BenchmarkPostgres restores")
)

// BenchmarkPostgres compares a database with a replica against Patroni, a pair that was set up by hand, and pgBackRest.
func BenchmarkPostgres(b *testing.B) {
	b.Run("failover", func(b *testing.B) {
		for b.Loop() {
			ours, planned := steppeStops(b)
			b.ReportMetric(middle(ours), "s/cut")
			b.ReportMetric(slices.Max(planned), "s/switch")
			b.ReportMetric(middle(patroniStops(b)), "s/patroni")
		}
	})
	b.Run("pair", func(b *testing.B) {
		for b.Loop() {
			p, own := newPaired(b, false), newHandMade(newPlainMachines(b))
			compareThroughput(b, p, own, newHandMade(own.inApps(p)))
			compareRestores(b, p, own)
		}
	})
}

func middle(figures []float64) float64 { return slices.Sorted(slices.Values(figures))[len(figures)/2] }

// steppeStops returns for how many seconds writes stop after a power cut of the primary's machine, and in a planned switch.
func steppeStops(b *testing.B) (cuts, switches []float64) {
	j := &judged{paired: newPaired(b, false)}
	stop := j.load(false)
	for n := range *postgresTurns {
		for i, r := range []replicaRound{{blows: []blow{{powerCut, "primary"}}}, {planned: "switch"}} {
			j.play(2*n+i+1, r)
			last := j.stops[len(j.stops)-2:]
			figures := []*[]float64{&cuts, &switches}[i]
			*figures = append(*figures, last[1].Sub(last[0]).Seconds())
		}
	}
	stop()
	j.PowerFails()
	return cuts, switches
}

// plainMachines run the distribution's programs as its user postgres, without Steppe.
type plainMachines struct {
	*shop
	home string
	// networks has the file of each machine's network namespace.
	networks map[*Agent]string
	// cgroup has the servers, as a service manager's would. Without it, each of their processes would weigh as much as all tasks of Steppe.
	cgroup string
}

func newPlainMachines(b *testing.B) plainMachines {
	m := plainMachines{shop: &shop{Site: NewSite(b, Namespaces)}, networks: map[*Agent]string{}}
	for i := range 3 {
		a := m.Agent(fmt.Sprint("p", i+1), "")
		m.nodes, m.networks[a] = append(m.nodes, a), "/run/netns/"+m.space(a.Name)
	}
	m.home = filepath.Join(m.dir, "postgres")
	m.shell(`install -d -o postgres "$0"`, m.home)
	m.cgroup = strings.TrimSpace(m.shell(`cd /sys/fs/cgroup; [ ! -d cpu ] || cd cpu; mktemp -d "$PWD/peers.XXXXXX"`))
	b.Cleanup(func() { m.poll("the peers have ended", Patience, func() error { return os.Remove(m.cgroup) }) })
	return m
}

// inApps returns machines that have the networks of the app's instances, and so reach each other as a database of Steppe does.
func (m plainMachines) inApps(p *paired) plainMachines {
	m.shop, m.networks = &shop{Site: m.Site}, map[*Agent]string{}
	for _, c := range seq.Select(p.containers(), func(c container) bool { return c.isApp }) {
		route := m.shell(`nsenter --target "$0" --net ip -4 -o address show scope global`, c.pid)
		a := &Agent{Name: "in-" + c.machine.Name, Addr: regexp.MustCompile(`inet ([\d.]+)`).FindStringSubmatch(route)[1]}
		m.nodes, m.networks[a] = append(m.nodes, a), "/proc/"+c.pid+"/ns/net"
	}
	return m
}

// on returns a command that runs a script on a machine. Whatever it starts ends with it.
func (m plainMachines) on(a *Agent, script string) *exec.Cmd {
	cmd := exec.Command("nsenter", "--net="+m.networks[a], "unshare", "--pid", "--kill-child", "--mount-proc", "--ipc",
		"sh", "-c", `mount -t tmpfs tmpfs /dev/shm; setpriv --reuid postgres --regid postgres --clear-groups sh -ec "$0"; exit`, script)
	cmd.Dir = m.home
	cmd.Env = []string{"PATH=" + postgresPath(), "HOME=" + m.home, "LANG=C.UTF-8", "PGPASSWORD=secret", "NAME=" + a.Name, "ADDR=" + a.Addr,
		"FIRST=" + m.nodes[0].Addr, "PGBACKREST_CONFIG=" + m.home + "/pgbackrest.conf"}
	return cmd
}

func (m plainMachines) do(a *Agent, script string) string {
	m.t.Helper()
	out, err := m.on(a, script).CombinedOutput()
	if err != nil {
		m.t.Fatalf("%s: %v: %s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// serve runs a script until kill is called.
func (m plainMachines) serve(a *Agent, script string) (kill func()) {
	cmd := m.on(a, "exec >>$NAME.log 2>&1; "+script)
	cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-ec", `echo $$ >"$0/cgroup.procs"; exec "$@"`, m.cgroup}, cmd.Args...)
	m.must(cmd.Start())
	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill() // it may have failed, which the log tells
		_ = cmd.Wait()
	})
	m.t.Cleanup(func() {
		kill()
		if m.t.Failed() {
			m.t.Log(m.shell(`tail -n 30 "$0"`, filepath.Join(m.home, a.Name+".log")))
		}
	})
	return kill
}

// answers waits until a query has a result.
func (m plainMachines) answers(url, query, want string) {
	m.t.Helper()
	m.poll(query, 6*Patience, func() error {
		out, err := m.on(m.nodes[2], fmt.Sprintf("psql -XAt '%s' -c %q", url, query)).CombinedOutput()
		return errors.Join(err, errorIf(strings.TrimSpace(string(out)) != want, string(out)))
	})
}

const (
	etcdScript = `etcd --name $NAME --data-dir $NAME.etcd --enable-v2 --initial-cluster %s --listen-peer-urls http://$ADDR:2380 \
	--initial-advertise-peer-urls http://$ADDR:2380 --listen-client-urls http://$ADDR:2379 --advertise-client-urls http://$ADDR:2379`
	// patroniScript sets only what has no default.
	patroniScript = `cat >$NAME.yml <<END
scope: shop
name: $NAME
restapi: {listen: "$ADDR:8008", connect_address: "$ADDR:8008"}
etcd: {hosts: "%s"}
bootstrap:
  dcs: {}
  pg_hba: ["host all all all md5", "host replication all all md5"]
postgresql:
  listen: "$ADDR:5432"
  connect_address: "$ADDR:5432"
  data_dir: $HOME/$NAME
  pgpass: $HOME/$NAME.pgpass
  parameters: {unix_socket_directories: ""}
  authentication:
    superuser: {username: postgres, password: secret}
    replication: {username: replicator, password: secret}
END
patroni $NAME.yml`
)

// patroniStops returns for how many seconds writes stop after a power cut of the primary's machine. Nobody resets the client's
// connection, so it gives up on a silent server after two seconds.
func patroniStops(b *testing.B) (cuts []float64) {
	m := newPlainMachines(b)
	var peers, hosts []string
	for _, a := range m.nodes {
		peers, hosts = append(peers, fmt.Sprintf("%s=http://%s:2380", a.Name, a.Addr)), append(hosts, a.Addr+":2379")
	}
	kills := map[*Agent]func(){}
	boot := func(a *Agent) {
		script := fmt.Sprintf(etcdScript, strings.Join(peers, ","))
		if a != m.nodes[2] {
			script += " &\nrm -f $NAME/postmaster.pid\n" + fmt.Sprintf(patroniScript, strings.Join(hosts, ","))
		}
		kills[a] = m.serve(a, script)
	}
	for _, a := range m.nodes {
		boot(a)
	}
	url := fmt.Sprintf("host=%s,%s user=postgres target_session_attrs=read-write connect_timeout=2 "+
		"tcp_user_timeout=2000 keepalives_idle=1 keepalives_interval=1", m.nodes[0].Addr, m.nodes[1].Addr)
	m.answers(url, ledgerTable, "CREATE TABLE")
	rows := &ledger{refusals: map[string]string{}}
	ctx, cancel := context.WithCancel(b.Context())
	var client sync.WaitGroup
	defer client.Wait()
	defer cancel()
	client.Go(func() {
		rows.keepWriting(ctx, "app", func() *exec.Cmd {
			cmd := exec.Command("nsenter", "--net="+m.networks[m.nodes[2]], "psql", url)
			cmd.Env = []string{"PATH=" + postgresPath(), "PGPASSWORD=secret"}
			return cmd
		})
	})
	for range *postgresTurns {
		m.answers(url, "SELECT state FROM pg_stat_replication", "streaming")
		time.Sleep(11 * time.Second) // in its next cycle, Patroni learns that the replica can take over
		primary, other := m.nodes[0], m.nodes[1]
		if m.do(m.nodes[2], fmt.Sprintf("psql -XAt '%s' -c 'SELECT inet_server_addr()'", url)) != primary.Addr {
			primary, other = other, primary
		}
		began := time.Now()
		m.Cut(primary)
		kills[primary]()
		off := time.Now()
		m.Await("writes resume on "+other.Name, 4*Patience, func() error { return rows.wroteSince("app", off) })
		stop, _ := rows.longestStop(began)
		cuts = append(cuts, stop.Seconds())
		m.do(other, "rm -r "+primary.Name) // by default it is not rewound, and may be unable to follow
		m.Heal(primary)
		boot(primary)
	}
	return cuts
}

// handMade is a synchronous pair with the settings of a database of Steppe. Its clients run on the third machine.
type handMade struct {
	plainMachines
	url string
}

const handMadePrimary = `echo secret >password; initdb -k -U postgres --pwfile password $NAME
printf 'host %s all all scram-sha-256\n' all replication >>$NAME/pg_hba.conf
cat >>$NAME/postgresql.conf <<END
listen_addresses = '*'
unix_socket_directories = '$HOME/$NAME'
shared_buffers = 128MB
effective_cache_size = 384MB
synchronous_standby_names = '*'
archive_mode = on
archive_command = 'true'
END
postgres -D $NAME`

func newHandMade(on plainMachines) handMade {
	m := handMade{plainMachines: on}
	m.url = "host=" + m.nodes[0].Addr + " user=postgres"
	m.serve(m.nodes[0], handMadePrimary)
	m.answers(m.url, "SELECT 1", "1")
	m.serve(m.nodes[1], "pg_basebackup -h $FIRST -U postgres -c fast -R -D $NAME; postgres -D $NAME -k ''")
	m.answers(m.url, "SELECT sync_state FROM pg_stat_replication", "sync")
	return m
}

func (p *paired) thirdMachine() *Agent {
	var primary, replica *Agent
	p.poll("the replica is in sync", 6*Patience, func() (err error) {
		primary, replica, err = p.inSync()
		return err
	})
	return p.nodes[slices.IndexFunc(p.nodes, func(a *Agent) bool { return a != primary && a != replica })]
}

// compareThroughput has two peers, because the tunnel's cost depends on the kernel: one on the machines' own network, and one on the cluster's.
func compareThroughput(b *testing.B, p *paired, direct, tunneled handMade) {
	client := p.thirdMachine()
	each := func(args string) []string {
		syscall.Sync()
		outputs := []string{p.inApp(client, strings.Fields("pgbench "+args)...)}
		for _, own := range []handMade{direct, tunneled} {
			syscall.Sync()
			outputs = append(outputs, own.do(own.nodes[2], fmt.Sprintf("pgbench %s '%s'", args, own.url)))
		}
		return outputs
	}
	rate := func(out string) float64 {
		return must(strconv.ParseFloat(regexp.MustCompile(`tps = ([\d.]+)`).FindStringSubmatch(out)[1], 64))
	}
	each("-i -q -I dtGvp -s 10")
	var ours, toDirect, toTunneled []float64
	for range *postgresTurns {
		rates := seq.Map(each(fmt.Sprint("-c 8 -T ", *postgresLoad)), rate)
		ours, toDirect, toTunneled = append(ours, rates[0]), append(toDirect, rates[0]/rates[1]), append(toTunneled, rates[0]/rates[2])
	}
	each("-i -I d")
	b.ReportMetric(middle(ours), "tps")
	b.ReportMetric(middle(toDirect), "tps-direct")
	b.ReportMetric(middle(toTunneled), "tps-tunneled")
}

const (
	// backRestSetUp compresses and encrypts, as Steppe does, and uses every core.
	backRestSetUp = `cat >pgbackrest.conf <<END
[global]
repo1-path=$HOME/repository
repo1-cipher-type=aes-256-cbc
repo1-cipher-pass=secret
repo1-retention-full=1
compress-type=zst
process-max=%d
start-fast=y
lock-path=$HOME
log-level-file=off
[db]
pg1-path=$HOME/$NAME
pg1-socket-path=$HOME/$NAME
END
pgbackrest --stanza=db stanza-create
psql -h $HOME/$NAME -c "ALTER SYSTEM SET archive_command = 'pgbackrest --stanza=db archive-push %%p'" -c 'SELECT pg_reload_conf()'
pgbackrest --stanza=db backup`
	backRestRestore = `pgbackrest --stanza=db restore --pg1-path=$HOME/$NAME --type=time --target='%s' --target-action=promote --archive-mode=off
pg_ctl -D $NAME -o "-k '' -c synchronous_standby_names=" -l $NAME.log -t 900 -w start >/dev/null
until [ "$(psql -h $ADDR -XAtc 'SELECT pg_is_in_recovery()')" = f ]; do sleep 0.05; done
psql -h $ADDR -XAtc 'SELECT max(id) FROM marks'`
)

// compareRestores times a restore to an instant after the backup, until the new database takes writes.
func compareRestores(b *testing.B, p *paired, own handMade) {
	client := p.thirdMachine()
	both := func(sql string) {
		p.inApp(client, "psql", "-c", sql)
		own.do(own.nodes[2], fmt.Sprintf("psql '%s' -c %q", own.url, sql))
	}
	both(fmt.Sprintf("CREATE TABLE marks (id int); CREATE TABLE t WITH (autovacuum_enabled = off) AS SELECT g AS id, "+
		"(SELECT string_agg(md5(g || '-' || n), '') FROM generate_series(1, 8) n) || repeat('x', 730) AS v FROM generate_series(1, %d) g", *postgresMB<<10))
	j := &judged{paired: p}
	j.cli("backup", "init", "-node", client.Name, filepath.Join(p.dir, "backups"))
	j.poll("the first backup", 20*Patience, func() error {
		db, err := j.database("shop-db")
		return errors.Join(err, errorIf(err == nil && len(db.Windows) == 0, "it is under way"))
	})
	own.do(own.nodes[0], fmt.Sprintf(backRestSetUp, runtime.NumCPU()))
	both("INSERT INTO marks VALUES (1)")
	time.Sleep(time.Second) // pgBackRest takes only a backup that ended in an earlier second
	at := time.Now()
	both("INSERT INTO marks VALUES (2)")
	own.do(own.nodes[0], "pgbackrest --stanza=db check") // it archives the last segment
	j.windowsUntil(at)
	timed := func(restore func() (mark string)) float64 {
		syscall.Sync()
		began := time.Now()
		if mark := restore(); mark != "1" {
			b.Fatalf("the last mark is %q, want 1", mark)
		}
		return time.Since(began).Seconds()
	}
	var times, ratios []float64
	for n := range min(*postgresTurns, 3) {
		name := fmt.Sprint("then-", n)
		ours := timed(func() string {
			j.cli("db", "restore", "shop-db", "-at", at.Format(time.RFC3339Nano), "-name", name, "-yes")
			return j.sql(name, "SELECT max(id) FROM marks")
		})
		j.cli("db", "delete", name)
		j.cli("undo", "-erase", "volume", name+"-data")
		theirs := timed(func() string {
			return own.do(own.nodes[2], fmt.Sprintf(backRestRestore, at.UTC().Format("2006-01-02 15:04:05.000000+00")))
		})
		own.must(os.RemoveAll(filepath.Join(own.home, own.nodes[2].Name)))
		times, ratios = append(times, ours), append(ratios, ours/theirs)
	}
	b.ReportMetric(middle(times), "s/restore")
	b.ReportMetric(middle(ratios), "restore-times")
}
