package frontdoor

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/ipv6"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy"
)

const (
	zone = "example.com"
	both = "192.0.2.1 192.0.2.2"
)

// world is a leader with two nodes, and a zone at a mock of Cloudflare. Its methods take names without the zone.
type world struct {
	*memlog.Log
	t      *testing.T
	api    *cloudflare
	door   *Door
	keeper *keeper
	now    time.Time
}

func newWorld(t *testing.T) *world {
	w := &world{Log: memlog.New(), t: t, api: &cloudflare{}, now: time.Now()}
	server := httptest.NewServer(w.api)
	t.Cleanup(server.Close)
	w.put(&model.ClusterMetadata{ClusterID: "first", CreateTime: 1})
	logger := slog.New(slog.DiscardHandler)
	w.door = New(Config{
		Store: w.Store, Host: w, Secrets: secrets.New(secrets.Config{ID: "a", Store: w.Store, Host: w, Logger: logger}),
		Resolver: w, Cloudflare: server.URL, Servers: func() []string { return nil }, Logger: logger,
	})
	w.door.reset(true)
	w.keeper = &keeper{Door: w.door}
	w.node(1, "192.0.2.1", model.NodeStatusReady)
	w.node(2, "192.0.2.2", model.NodeStatusAway)
	says(t, w.connect(routing.Zone{Name: zone, Provider: "cloudflare", Secret: token}), "<nil>")
	return w
}

func (w *world) Servers() ([]consensus.Server, uint64) {
	return []consensus.Server{{ID: "a", Voter: true}}, 1
}

func (w *world) LookupNS(context.Context, string) ([]*net.NS, error) { return nil, nil }

func (w *world) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	return seq.Map(w.values(strings.TrimSuffix(host, "."+zone+".")), netip.MustParseAddr), nil
}

func (w *world) connect(z routing.Zone) error {
	_, err := w.door.connect(w.t.Context(), &msg.ZoneRequest{Zone: z})
	return err
}

func (w *world) put(row any) {
	x := w.Store.Begin(w.Store.Snapshot().Index())
	x.Put(row)
	x.Publish()
}

func (w *world) node(id int, address, status string, attributes ...string) {
	n := &model.Node{ID: fmt.Sprint(id), SecretID: "s", Status: status, HTTPAddr: address + ":4646", Attributes: map[string]string{routing.AttrHTTPPort: "80"}}
	for pair := range slices.Chunk(attributes, 2) {
		n.Attributes[pair[0]] = pair[1]
	}
	w.put(n)
}

func (w *world) route(namespace string, names ...string) {
	for _, name := range names {
		w.put(&routing.Entry{Namespace: namespace, JobID: name, Host: name + "." + zone, Route: &model.Route{}})
	}
}

func (w *world) byHand(name, kind, content string) {
	w.api.records = append(w.api.records, record{ID: rand.Text(), Name: name + "." + zone, Type: kind, Content: content})
}

func (w *world) compare() *outcome {
	snap := w.Store.Snapshot()
	w.now = w.now.Add(recheck)
	w.keeper.step(w.t.Context(), snap, snap.Zone(zone), w.now)
	return w.door.outcomeOf(snap.Zone(zone))
}

func (w *world) values(name string) []string {
	found := seq.Select(w.api.records, func(r record) bool { return r.Name == name+"."+zone })
	return slices.Sorted(slices.Values(seq.Map(found, func(r record) string { return r.Content })))
}

func (w *world) points(name, want string) {
	w.t.Helper()
	if got := strings.Join(w.values(name), " "); got != want {
		w.t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

func says(t *testing.T, got any, want string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("got %v, want %q", got, want)
	}
}

func TestRecordsFollowTheNodes(t *testing.T) {
	w := newWorld(t)
	w.route("default", "shop")
	w.compare()
	writes := w.api.writes
	w.node(3, "192.168.1.3", model.NodeStatusReady) // behind a router
	w.node(4, "192.0.2.4", model.NodeStatusReady, routing.AttrProblem, "a job has the port")
	w.compare()
	w.points("shop", both)
	says(t, w.api.writes-writes, "0")

	w.api.records[1].Proxied = true
	w.node(1, "192.0.2.1", model.NodeStatusDown)
	w.node(2, "10.0.0.2", model.NodeStatusReady, routing.AttrPublicAddress, "198.51.100.2")
	w.compare()
	w.points("shop", "198.51.100.2")
	says(t, w.api.records, "A 198.51.100.2 1 true")

	w.node(2, "10.0.0.2", model.NodeStatusDown, routing.AttrPublicAddress, "198.51.100.2")
	says(t, w.compare().problem, "the records stay")
	w.points("shop", "198.51.100.2")

	w.put(&routing.Settings{FloatingAddress: new("192.0.2.50")})
	w.put(&routing.Entry{Namespace: "default", JobID: "shop", Host: "elsewhere.test", Route: &model.Route{}})
	w.compare()
	w.points("shop", "192.0.2.50")
	w.now = w.now.Add(keepUnused)
	w.compare()
	says(t, w.api.records, "[]")
}

func TestRecordsOfIPv6(t *testing.T) {
	w := newWorld(t)
	w.route("default", "shop")
	w.node(1, "192.0.2.1", model.NodeStatusReady, ipv6.Attr, "2001:db8::1,2001:db8::11")
	w.node(2, "192.0.2.2", model.NodeStatusReady, ipv6.Attr, "fd00::2")
	w.node(3, "192.168.1.3", model.NodeStatusReady, ipv6.Attr, "2001:db8::3") // behind a router
	w.node(4, "[2001:db8::4]", model.NodeStatusReady, model.AttrAddress, "2001:db8::4", ipv6.Attr, "2001:db8::4")
	w.compare()
	w.points("shop", both+" 2001:db8::1 2001:db8::4")
	says(t, w.api.records, "AAAA 2001:db8::1 ")

	w.node(1, "192.0.2.1", model.NodeStatusDown, ipv6.Attr, "2001:db8::1")
	w.compare()
	w.points("shop", "192.0.2.2 2001:db8::4")

	for id := 1; id <= maxAddresses; id++ {
		w.node(id, fmt.Sprint("203.100.113.10", id), model.NodeStatusReady, ipv6.Attr, fmt.Sprint("2001:1db8:1111:1111:1111:1111:1111:111", id))
	}
	w.compare()
	if marker := w.values(markerLabel + "shop"); len(marker) != 1 || len(marker[0]) > 255 || len(w.values("shop")) <= maxAddresses {
		t.Errorf("the marker is %q", marker)
	}
}

func TestOthersRecordsStay(t *testing.T) {
	w := newWorld(t)
	w.byHand("www", "A", "203.0.113.1")
	w.byHand("blog", "CNAME", "host.test")
	w.byHand("*.old", "A", "203.0.113.1")
	w.byHand("lab", "NS", "ns.test")
	w.byHand("_acme-challenge.www", "TXT", "theirs")
	before := slices.Clone(w.api.records)
	for name, want := range map[string]string{"www": "did not make", "blog": "CNAME", "a.old": "answers for it", "a.lab": "zone of its own"} {
		w.route("default", name)
		says(t, w.compare().names[name+"."+zone].Problem, want)
	}
	for i, host := range []string{"www." + zone, "*.www." + zone} {
		w.put(&routing.Certificate{Host: host, Challenge: &routing.Challenge{Type: routing.ChallengeDNS, KeyAuthorization: host}})
		w.compare()
		says(t, len(w.values("_acme-challenge.www")), fmt.Sprint(i+2))
	}
	w.put(&routing.Certificate{Host: "www." + zone})
	w.put(&routing.Certificate{Host: "*.www." + zone})
	w.keeper = &keeper{Door: w.door} // a new leader
	w.compare()
	says(t, w.api.records, fmt.Sprint(before))

	w.byHand("_steppe.www", "TXT", `"steppe take"`)
	w.compare()
	w.points("www", both)
	w.byHand("www", "A", "203.0.113.2")
	w.compare()
	w.points("www", both+" 203.0.113.2")
}

func TestNobodyWaitsForAZoneThatIsGone(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if newWorld(t).door.Keeps(ctx, "shop.elsewhere.test") || ctx.Err() != nil {
		t.Errorf("a host outside the zones is kept, or was waited for: %v", ctx.Err())
	}
}

func TestChallengeHidesNoName(t *testing.T) {
	w := newWorld(t)
	w.byHand("*", "A", "203.0.113.1")
	for _, host := range []string{"shop", "*.apps", "a.b"} {
		host += "." + zone
		w.put(&routing.Certificate{Host: host, Challenge: &routing.Challenge{Type: routing.ChallengeDNS, KeyAuthorization: host}})
		says(t, w.compare().names[challengeName(host)].Problem, "from your record *.example.com")
	}
	says(t, len(w.api.records), "1")
	w.byHand("*.apps", "A", "203.0.113.1")
	w.compare()
	says(t, len(w.values("_acme-challenge.apps")), "1")
}

func TestTeamsGetOnlyTheirNames(t *testing.T) {
	w := newWorld(t)
	w.put(&routing.Settings{Domain: "apps." + zone})
	w.put(&tenancy.Namespace{Name: "free"})
	w.put(&tenancy.Namespace{Name: "team", Capabilities: &tenancy.Capabilities{RouteHosts: []string{"*.team." + zone}}})
	w.route("free", "login", "*", "web.apps")
	w.route("team", "a.team", "mail")
	w.route("default", "b.team", "_steppe.x")
	says(t, w.compare().names["login."+zone].Problem, "route_hosts")
	for _, name := range []string{"login", "*", "web.apps", "mail", "b.team", "_steppe.x"} {
		w.points(name, "")
	}
	w.points("a.team", both)
	w.points("*.apps", both)
}

func TestReplacedClusterLeavesTheFloatingAddress(t *testing.T) {
	w := newWorld(t)
	w.put(&routing.Settings{FloatingAddress: new("10.0.0.50")})
	unsure := true
	w.door.cfg.Unsure = func() bool { return unsure }
	w.door.float = election{address: "10.0.0.50"}
	orders := func(want msg.FloatOrder) {
		t.Helper()
		got, err := w.door.report(t.Context(), &msg.FloatReport{NodeProof: msg.NodeProof{NodeID: "1", SecretID: "s"}, Address: "10.0.0.50", Command: true})
		if err != nil || *got != want {
			t.Errorf("got %+v, %v, want %+v", got, err, want)
		}
	}
	orders(msg.FloatOrder{})
	unsure = false
	w.put(&backup.Config{Yielded: "10.0.0.99"})
	orders(msg.FloatOrder{Take: true})
	w.put(&backup.Config{Yielded: "10.0.0.50"})
	orders(msg.FloatOrder{Release: true})
	says(t, w.door.floating(w.Store.Snapshot()).Problem, "backups over")
}

func TestRestoredCopy(t *testing.T) {
	w := newWorld(t)
	w.route("default", "shop")
	w.put(&routing.Settings{FloatingAddress: new("10.0.0.50")})
	w.compare()
	original := w.Store.Snapshot()
	fsm.OnHold(w.Store, &model.ClusterMetadata{ClusterID: "copy", CreateTime: 2})
	w.node(1, "192.0.2.7", model.NodeStatusReady)
	w.api.requests = 0
	says(t, w.compare().problem, "on hold")
	says(t, w.connect(routing.Zone{Name: zone, Provider: "cloudflare", Secret: token}), "on hold")
	order, err := w.door.report(t.Context(), &msg.FloatReport{NodeProof: msg.NodeProof{NodeID: "1", SecretID: "s"}, Address: "10.0.0.50", Holds: true})
	if err != nil || order.Take || w.api.requests != 0 {
		t.Errorf("on hold: got %+v, %v and %d requests, want no address and no request", order, err, w.api.requests)
	}
	w.put(&model.SchedulerConfiguration{})
	w.compare()
	(&keeper{Door: w.door}).step(t.Context(), original, original.Zone(zone), w.now)
	says(t, w.door.outcomeOf(original.Zone(zone)).names, "another cluster keeps it")
	w.points("shop", "192.0.2.2 192.0.2.7")
}

func TestBadConnectionsChangeNothing(t *testing.T) {
	w := newWorld(t)
	before := w.Store.Snapshot()
	for want, z := range map[string]routing.Zone{
		"Invalid access token":       {Name: zone, Provider: "cloudflare", Secret: "wrong"},
		"Zone, DNS, Edit":            {Name: zone, Provider: "cloudflare", Secret: "read-only"},
		"no active zone example.org": {Name: "example.org", Provider: "cloudflare", Secret: token},
		"no active zone example.net": {Name: "example.net", Provider: "cloudflare", Secret: token},
		"not a domain":               {Name: "https://" + zone, Provider: "cloudflare", Secret: token},
		"dns_command":                {Name: zone, Provider: "command"},
		"needs -server":              {Name: zone, Provider: "rfc2136", Secret: "YQ=="},
	} {
		says(t, w.connect(z), want)
	}
	status, _ := w.door.status(t.Context(), nil)
	if w.Store.Snapshot() != before || len(w.api.records) > 0 || status.Status.Zones[0].Secret != "" || before.Zone(zone).Secret == token {
		t.Errorf("got the records %v and %+v, want no change and no secret", w.api.records, status)
	}
}

func TestCommand(t *testing.T) {
	w := newWorld(t)
	w.door.cfg.Command = filepath.Join(t.TempDir(), "dns")
	const script = `#!/bin/sh
case $1 in
list) touch "$0.$2"; cat "$0.$2" ;;
add) [ "$5" != 192.0.2.66 ] || { echo no way >&2; exit 1; }; echo "$3 $4 $5" >>"$0.$2" ;;
remove) grep -vxF "$3 $4 $5" "$0.$2" >"$0.new"; mv "$0.new" "$0.$2" ;;
esac`
	says(t, os.WriteFile(w.door.cfg.Command, []byte(script), 0o755), "<nil>")
	says(t, w.connect(routing.Zone{Name: zone, Provider: "command"}), "<nil>")
	w.route("default", "shop")
	w.compare()
	w.node(1, "192.0.2.66", model.NodeStatusReady)
	says(t, w.compare().problem, "no way")
	w.node(1, "192.0.2.66", model.NodeStatusDown)
	w.compare()
	text, _ := os.ReadFile(w.door.cfg.Command + "." + zone)
	if !bytes.HasPrefix(text, []byte("shop.example.com A 192.0.2.2\n")) || bytes.Count(text, []byte("\n")) != 2 {
		t.Errorf("got %s, want one address and its marker", text)
	}
}

func TestHostOfDeadMachines(t *testing.T) {
	w := newWorld(t)
	w.route("default", "one", "two", "none")
	w.byHand("one", "A", "192.0.2.1")
	w.byHand("two", "A", "192.0.2.1")
	w.byHand("two", "A", "192.0.2.2")
	watch := w.door.watchHosts()
	troubles := func() string {
		return fmt.Sprint(watch.Run(t.Context()), seq.SortedKeys(w.door.Troubles(w.Store.Snapshot())))
	}
	w.node(1, "192.0.2.1", model.NodeStatusDown)
	says(t, troubles(), "[host_down/one.example.com]")
	w.node(1, "192.0.2.8", model.NodeStatusReady) // no row has the address any more, as after the collector
	says(t, troubles(), "[host_down/one.example.com]")
	w.node(3, "192.0.2.1", model.NodeStatusReady)
	says(t, troubles(), "[]")
}

func TestElection(t *testing.T) {
	// A step is the time in tenths of a second, the node, its traits, and the order: + take, - release, = neither.
	// The traits are h for holds, c for a command, u for unable, and l for a low rank.
	for name, steps := range map[string]string{
		"a new leader finds the holder":     "1 a . =, 9 b h +, 20 a . -",
		"a silent holder is replaced":       "0 a h +, 14 b . -, 16 c l -, 17 b . +, 25 b h +, 26 a h -",
		"a restarted agent keeps it":        "0 a h +, 16 b . +, 20 a h +, 21 b . -",
		"an impaired holder is the last":    "0 a h +, 1 a hu =, 2 b u -, 3 c . +, 4 a hu -",
		"a better node takes over":          "0 a hl +, 1 b . +, 2 a hl -",
		"a cloud's address moves only once": "0 a hc +, 16 b c +, 17 a hc =, 18 b hc +, 19 a hc -",
	} {
		var e election
		for step := range strings.SplitSeq(steps, ", ") {
			words := strings.Fields(step)
			at, _ := strconv.Atoi(words[0])
			has := func(trait string) int { return strings.Count(words[2], trait) }
			r := msg.FloatReport{NodeProof: msg.NodeProof{NodeID: words[1]}, Holds: has("h") > 0, Command: has("c") > 0, Unable: strings.Repeat("u", has("u"))}
			got := e.decide(candidate{FloatReport: r, rank: bestRank - has("l")}, time.Time{}.Add(time.Duration(at)*time.Second/10), silence)
			if got != (msg.FloatOrder{Take: words[3] == "+", Release: words[3] == "-"}) {
				t.Errorf("%s: got %+v, want %s", name, got, step)
			}
		}
	}
}

func TestTheAddressLeavesAHolderWhereNobodyReachesIt(t *testing.T) {
	var e election
	node := func(id string) candidate {
		return candidate{FloatReport: msg.FloatReport{NodeProof: msg.NodeProof{NodeID: id}}}
	}
	if e.answers(node("a"), "a") || e.answers(node("a"), "") || !e.answers(node("b"), "a") || e.answers(node("b"), "b") {
		t.Errorf("a and b must stay out of favour: %v", e.lonely)
	}
	if !e.answers(node("c"), "c") || !e.answers(node("a"), "") {
		t.Errorf("with a third, the fault is not theirs: %v", e.lonely)
	}
}
