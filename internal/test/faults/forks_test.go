package faults

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/test/tier"
)

// addLayer makes the image $3 in the file $2 from the one in $0, with the program $1 as its entrypoint.
const addLayer = `mkdir -p "$2.d/app/opt"; cd "$2.d"; tar -xf "$0"; cp "$1" app/opt/; tar -C app -cf app.tar opt
sed -i -e 's|"docker-entrypoint.sh"|"/opt/orders"|; s|"Volumes": {[^}]*}}|"Volumes": {}|; s|5432/tcp|80/tcp|' \
  -e "/diff_ids/s|\"]|\", \"sha256:$(sha256sum app.tar | cut -d' ' -f1)\"]|" config.json
echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"$3\"], \"Layers\": [\"layer.tar\", \"app.tar\"]}]" >manifest.json
tar -cf "$2" manifest.json config.json layer.tar app.tar`

const ordersProject = `name: shop
services:
  web:
    image: localhost/orders:1
    environment: {%s: %q, QUERY: %q}
    x-steppe:
      routes: [{host: shop.apps.test, port: 80}]
      release: %q
  notes:
    image: localhost/orders:1
    environment: {%[1]s: %[2]q}
    volumes: [files:/data]
    x-steppe:
      routes: [{host: shop.apps.test, path: /note, port: 80}]
volumes: {files: {}}
`

const countOrders = "SELECT count(total) FROM orders"

// forked is a cluster whose app shop has a database, a volume, a secret and a cron job.
type forked struct {
	*paired
	roots *x509.CertPool
	// outside has an address of each family at which the test listens.
	outside []string
}

func newForked(t *testing.T) *forked {
	database := must(dbimages.Archive("postgres"))
	f := &forked{paired: newPairedMachines(t, false)}
	f.addAddress("hub", "br0", subnet6+"1", "")
	for _, a := range f.nodes {
		f.GiveIPv6(a)
	}
	l := must(inSpace("/run/netns/"+f.space("hub"), func() (net.Listener, error) { return net.Listen("tcp", "[::]:2525") }))
	t.Cleanup(func() { l.Close() })
	f.outside = []string{subnet + "1:2525", "[" + subnet6 + "1]:2525"}

	app := filepath.Join(f.dir, "orders.tar")
	f.shell(addLayer, database, buildGuest(t, "orders"), app, ordersImage)
	f.eventually("image", "load", database)
	f.cli("image", "load", app)
	f.cli("network", "enable", "-range", networkRange)
	f.cli("ingress", "set", "-domain", "apps.test")
	f.cli("deploy", "-no-backup", f.project(countOrders, "true"))
	f.cli("db", "create", "postgres", "-no-auto-rollback", "-for", "shop/web", "-name", "shop-db", "-image", dbimages.Name("postgres"))
	f.sql("shop-db", "CREATE TABLE orders (total int); INSERT INTO orders VALUES (1), (1), (2)")
	f.cli("env", "set", "-secret", "shop/web", "STRIPE_KEY=production-key", "COPIED_PASSWORD="+f.passwordIn("default"))
	f.cli("cron", "add", "shop/web", "* * * * *", "true")
	f.roots = f.ingressAuthority()
	return f
}

// project writes the app's Compose file, and returns its path.
func (f *forked) project(query, release string) string {
	file := filepath.Join(f.dir, "project", "compose.yaml")
	f.must(os.MkdirAll(filepath.Dir(file), 0o700))
	f.must(os.WriteFile(file, fmt.Appendf(nil, ordersProject, Mark, f.tag, query, release), 0o600))
	return file
}

func (f *forked) passwordIn(namespace string) string {
	v, _, err := f.nodes[0].API.Variables().Get(short(), "nomad/jobs/shop-db", &api.Query{Namespace: namespace})
	f.must(err)
	return v.Items["password"]
}

func (f *forked) asAdmin() string { return pass.TokenHeader + ": " + f.nodes[0].API.Config().Token }

func (f *forked) answers(address, want string) {
	f.t.Helper()
	b := f.browser(f.nodes[0], f.roots)
	f.poll(address+" answers "+want, Patience, func() error {
		got := b.open(address, f.asAdmin())
		return errorIf(got.status != http.StatusOK || got.text != want, fmt.Sprint(got))
	})
}

// fork makes one, and returns its URL.
func (f *forked) fork(args ...string) string {
	f.t.Helper()
	words := strings.Fields(f.cli(append([]string{"fork", "shop"}, args...)...))
	return words[len(words)-1]
}

// TestForks uses one cluster for forks, rehearsals and coding agents.
func TestForks(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	const shop = "https://shop.apps.test"
	f := newForked(t)
	b := f.browser(f.nodes[0], f.roots)
	f.answers(shop, "3")
	b.wants(b.send(http.MethodPost, shop+"/note", "then"), 200, "shop.apps.test")
	f.prints(false, "fork shop", "steppe backup init")
	f.cli("backup", "exclude", "shop-db-data")
	f.prints(false, "deploy -token "+f.agentToken()+" "+f.project("SELECT 1", "true"), "shop-db-data, which has no backups")
	f.cli("backup", "include", "shop-db-data")
	early := time.Now()
	f.backUp()
	f.sql("shop-db", "INSERT INTO orders VALUES (4)")
	moment := time.Now()
	f.sql("shop-db", "INSERT INTO orders VALUES (5)")
	b.wants(b.send(http.MethodPost, shop+"/note", "now"), 200, "shop.apps.test")
	f.prints(false, "fork shop -at "+early.Format(time.RFC3339Nano), "cannot be restored to")
	f.prints(false, "fork shop -at 2001-01-01", "no release that was live")

	past := f.fork("-name", "past", "-at", moment.Format(time.RFC3339Nano))
	f.answers(past, "4")
	f.answers(past+"/note", "then")
	b.wants(b.open(past), 200, loginHost)
	if key := b.open(past+"/env?name=STRIPE_KEY", f.asAdmin()).text; key == "" || key == "production-key" {
		t.Errorf("the fork's secret is %q", key)
	}
	f.answers(past+"/env?name=COPIED_PASSWORD", f.passwordIn("fork-past--shop"))
	f.prints(true, "fork list", "in part of")
	f.isClosed(shop, past)

	now := f.fork("-name", "now", "-with-secret", "STRIPE_KEY", "-allow", f.outside[0])
	f.answers(now, "5")
	f.answers(now+"/note", "now")
	f.answers(now+"/env?name=STRIPE_KEY", "production-key")
	f.answers(now+"/dial?to="+f.outside[0], "true")
	f.answers(now+"/dial?to="+f.outside[1], "false")
	f.cli("db", "shell", "-namespace", "fork-now--shop", "shop-db", "--", "-c", "DELETE FROM orders")
	f.answers(now, "0")
	f.answers(shop, "5")

	reader := f.teammate("deployer", `namespace "default" { capabilities = ["submit-job", "read-job"] }`)
	f.prints(false, "fork shop -token "+reader.SecretID, "Permission denied")
	for _, ttl := range []string{"1h", "1h", "1m"} { // the last is left to expire
		f.cli("fork", "shop", "-detach", "-ttl", ttl)
	}
	f.prints(false, "fork shop", "shop has 5 forks")
	for _, name := range []string{"past", "now", "1", "2"} {
		f.cli("fork", "delete", "-detach", "shop", name)
	}
	f.rehearsals(shop)
	f.codingAgent(shop)
	f.leavesNothing()
	f.agentsDatabase()
}

func (f *forked) backUp() {
	f.cli("backup", "init", "-node", f.nodes[0].Name, filepath.Join(f.dir, "backups"))
	f.eventually("backup", "run")
	f.poll("the database can be restored", 20*Patience, func() error {
		db, err := f.database("shop-db")
		return errors.Join(err, errorIf(err == nil && len(db.Windows) == 0, "it has no window"))
	})
}

// TestForkAtScale reports how long the fork of a large database takes, and how the app's latency changes meanwhile.
func TestForkAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root)
	const address, megabytes = "https://shop.apps.test", 1024
	f := newForked(t)
	f.sql("shop-db", fmt.Sprintf("CREATE TABLE filler AS SELECT g, (SELECT string_agg(md5(g || '-' || n), '') FROM generate_series(1, 8) n) || "+
		"repeat('x', 730) AS v FROM generate_series(1, %d) g", megabytes<<10))
	f.backUp()
	b := f.browser(f.nodes[0], f.roots)
	sample := func(during func()) (median, slow time.Duration) {
		stop, done := make(chan bool), make(chan []time.Duration)
		go func() {
			var times []time.Duration
			for {
				select {
				case <-stop:
					done <- times
					return
				case <-time.After(100 * time.Millisecond):
				}
				began := time.Now()
				b.wants(b.open(address), 200, strings.TrimPrefix(address, "https://"))
				times = append(times, time.Since(began))
			}
		}()
		during()
		close(stop)
		times := slices.Sorted(slices.Values(<-done))
		return times[len(times)/2], times[len(times)*95/100]
	}
	usual, usualSlow := sample(func() { time.Sleep(10 * time.Second) })
	began := time.Now()
	median, slow := sample(func() { f.answers(f.fork(), "3") })
	f.t.Logf("a fork of %d MB took %v. The app's median latency went from %v to %v, and its 95th percentile from %v to %v",
		megabytes, time.Since(began), usual, median, usualSlow, slow)
}

// isClosed checks that a fork reaches nothing of what its app does.
func (f *forked) isClosed(app, fork string) {
	targets := append([]string{"shop-db.default.svc.cluster.local:5432"}, f.outside...)
	for _, a := range f.nodes {
		targets = append(targets, a.Addr+":443", strings.Replace("["+a.Addr, subnet, subnet6, 1)+"]:443")
	}
	for _, target := range targets {
		f.answers(app+"/dial?to="+target, "true")
		f.answers(fork+"/dial?to="+target, "false")
	}
}

func (f *forked) leavesNothing() {
	f.poll("all forks are gone", 4*Patience, func() error {
		out := f.cli("namespace", "list")
		return errorIf(strings.Contains(out, "fork-"), out)
	})
	for _, list := range []string{"job list", "volume list", "var list", "route list", "network policy list", "image list", "undo"} {
		if out := f.cli(append(strings.Fields(list), "-json", "-namespace", "*")...); strings.Contains(out, "fork-") {
			f.t.Errorf("%s still has something of a fork:\n%s", list, out)
		}
	}
	f.poll("only the app's data is on the disks", Patience, func() error {
		found := f.shell(`find "$0"/m?/data/host_volumes -name note -o -name pg_control`, f.dir)
		return errorIf(strings.Count(found, "\n") != 2, found)
	})
}
