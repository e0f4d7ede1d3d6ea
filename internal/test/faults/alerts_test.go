package faults

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
)

// inbox is a webhook that counts the notifications by type and kind of alert.
type inbox struct {
	t      *testing.T
	mu     sync.Mutex
	counts map[string]int
	beats  int
}

func (in *inbox) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	if strings.HasSuffix(r.URL.Path, "/hangs") {
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
		return
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if r.Method == http.MethodGet {
		in.beats++
		return
	}
	var body struct {
		Type string
		Data struct{ Alerts []alert.Alert }
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		in.t.Error(err)
	}
	in.t.Logf("%s %s with %d alerts", time.Now().Format(time.TimeOnly), body.Type, len(body.Data.Alerts))
	for _, a := range body.Data.Alerts {
		in.counts[body.Type+" "+a.Kind]++
	}
}

// hasOnce checks that each kind of alert that testAlerts provokes has arrived once with each of the types, and nothing else.
func (in *inbox) hasOnce(types ...string) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	want := map[string]int{}
	for _, kind := range []string{
		alert.OutOfMemory, alert.CrashLoop, alert.Unplaced, alert.DeploymentFailed, alert.RunFailed, alert.NoInstances,
		alert.NodeDown, alert.ServerDown, alert.DiskFull, alert.CertificateEnds,
	} {
		for _, name := range types {
			want[name+" "+kind] = 1
		}
	}
	if in.counts["alert.firing "+alert.ServerDown] == 2 { // on a busy machine, the second leader stays down for long enough
		for _, name := range types {
			want[name+" "+alert.ServerDown] = 2
		}
	}
	if !maps.Equal(in.counts, want) {
		return fmt.Errorf("arrived: %v", in.counts)
	}
	return nil
}

// testAlerts: each kind of alert about jobs, agents, disks and certificates is provoked once. Its beginning and its end arrive
// once each, although two leaders are killed and another receiver hangs.
func testAlerts(t *testing.T) {
	t.Parallel()
	s := NewSite(t, Loopback)
	servers := []*Agent{s.Agent("s1", ""), s.Agent("s2", ""), s.Agent("s3", "")}
	for _, a := range servers {
		a.Append(fmt.Sprintf("server {\n enabled = true\n bootstrap_expect = 3\n retry_join = [%q, %q]\n retry_interval = \"1s\"\n}\n",
			servers[0].Addr, servers[1].Addr))
	}
	worker, doomed, full := s.Agent("worker", clientOf(servers[0])), s.Agent("doomed", clientOf(servers[0])), s.Agent("full", clientOf(servers[0]))
	full.smallDisk(t, "48m")
	for _, a := range append(servers, worker, doomed, full) {
		a.Start()
	}
	s.Await("the cluster is complete", 2*Patience, func() error { return worker.Nodes(3) })
	in := &inbox{t: t, counts: map[string]int{}}
	receiver := httptest.NewServer(in)
	defer receiver.Close()
	defer receiver.CloseClientConnections()
	const hidden = "hidden-part-of-the-url"
	url := receiver.URL + "/" + hidden
	s.Await("the cluster knows alerts", Patience, func() error { _, err := worker.CLI("alert", "notify", "-kind", "webhook", url); return err })
	worker.shows(t, "alert", "heartbeat", "-every", "10s", url)
	worker.shows(t, "alert", "test")
	worker.shows(t, "alert", "notify", "-kind", "slack", url+"/hangs")

	jobs := troubledJobs(t, s, worker)
	filler := full.fill(t)
	doomed.Signal(syscall.SIGKILL)
	_, raise := behead(t, s, servers)
	s.Await("each alert has begun", 4*time.Minute, func() error { return in.hasOnce("alert.firing") })
	worker.shows(t, "alert", "list")
	if out := worker.shows(t, "status"); !strings.Contains(out, "server_down") || !strings.Contains(out, "receiver slack of alerts is failing") {
		t.Error("status lacks an alert, or the receiver that hangs")
	}

	raise()
	s.Await("all servers are healthy", Patience, func() error { _, err := worker.API.Get(short(), "/v1/operator/autopilot/health", nil, nil); return err })
	_, raise = behead(t, s, servers)
	raise()
	doomed.Start()
	must(0, os.Remove(filler))
	for _, id := range jobs {
		worker.Stop(id)
	}
	s.Await("each alert has ended", 4*time.Minute, func() error { return in.hasOnce("alert.firing", "alert.resolved") })
	worker.shows(t, "alert", "list", "-all")
	listed := worker.shows(t, "alert", "receiver", "list")
	for _, a := range servers {
		if strings.Contains(a.Log(1<<24)+listed, hidden) {
			t.Errorf("the list of receivers or the log of %s has a URL", a.Name)
		}
	}
	worker.shows(t, "alert", "receiver", "remove", "slack")
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.beats < 10 {
		t.Errorf("%d heartbeats", in.beats)
	}
}

// shows runs a command that must succeed, and logs its output.
func (a *Agent) shows(t *testing.T, args ...string) string {
	t.Helper()
	out, err := a.CLI(args...)
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
	t.Logf("steppe %s\n%s", strings.Join(args, " "), out)
	return out
}

// troubledJobs registers a job for each kind of alert that jobs can have, and returns their IDs. One of them needs the
// node "doomed".
func troubledJobs(t *testing.T, s *Site, a *Agent) (ids []string) {
	on := func(node string, job *model.Job) *model.Job {
		job.Constraints = append(job.Constraints, &model.Constraint{LTarget: "${node.unique.name}", Operand: "=", RTarget: node})
		ids = append(ids, job.ID)
		return job
	}
	a.Register(on("doomed", s.Script("homeless", model.JobTypeService, "raw_exec", 1, Forever)))
	a.AwaitRunning("homeless", 1)
	a.Register(on("worker", s.Script("gone", model.JobTypeService, "raw_exec", 1, "exit 3")))
	a.Register(on("worker", s.Script("hungry", model.JobTypeBatch, "exec", 1, `x=x; while :; do x=$x$x; done`)))

	crashing := on("worker", s.Script("crashing", model.JobTypeService, "raw_exec", 1, `printf '<!channel> @everyone \033[31m\n' >&2; exit 1`))
	crashing.TaskGroups[0].RestartPolicy = &model.RestartPolicy{Attempts: 3, Interval: time.Hour, Delay: time.Second, Mode: "delay"}
	crashing.TaskGroups[0].Tasks[0].RestartPolicy = crashing.TaskGroups[0].RestartPolicy
	a.Register(crashing)

	nightly := on("worker", s.Script("nightly", model.JobTypeBatch, "raw_exec", 1, "exit 2"))
	nightly.Periodic = &model.PeriodicConfig{Enabled: true, Spec: "0 0 29 2 *", SpecType: "cron"}
	a.Register(nightly)
	a.shows(t, "job", "periodic", "force", "-detach", "nightly")

	// The second instance fails, and the first keeps the service alive.
	update := on("worker", s.Script("update", model.JobTypeService, "raw_exec", 2, `[ $NOMAD_ALLOC_INDEX = 0 ] && `+Forever))
	u := model.NewUpdateStrategy()
	u.MinHealthyTime, u.HealthyDeadline, u.ProgressDeadline = time.Second, 5*time.Second, 6*time.Second
	update.TaskGroups[0].Update = u
	a.Register(update)

	must(0, putAgingCertificate(a))
	file := filepath.Join(s.dir, "shop.hcl")
	must(0, os.WriteFile(file, []byte(strings.Replace(redirectJob, "redirect {", "certificate = \"certs/shop\"\nredirect {", 1)), 0o644))
	a.shows(t, "job", "run", "-detach", file)
	return append(ids, "shop")
}

// putAgingCertificate stores a certificate that has one of its 90 days left.
func putAgingCertificate(a *Agent) error {
	const day = 24 * time.Hour
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	cert := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{shopHost}, NotBefore: time.Now().Add(-89 * day), NotAfter: time.Now().Add(day)}
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	_, _, err = a.API.Variables().Put(short(), &model.Variable{Path: "certs/shop", Items: map[string]string{
		"cert": encode("CERTIFICATE", must(x509.CreateCertificate(rand.Reader, cert, cert, public, private))),
		"key":  encode("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(private))),
	}}, nil, nil)
	return err
}
