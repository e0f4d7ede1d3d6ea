package faults

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// mistake is a row that a restore must take back.
const mistake = "mistake"

// app is an application of TestYear (testdata/ledger), and what it must have.
type app struct {
	name     string
	file     string // in testdata/year
	variable string // has its password
	tag      string // of every release; empty if that is the release's number
	deploy   func(file string)

	release, newest int
	settings        string // the values of MODE and TOKEN, once they are set
	configuredIn    int    // the release that has set them
	client          atomic.Pointer[http.Client]

	mu    sync.Mutex
	acked map[string]time.Time // rows, with the time at which the application confirmed them
}

var chartResources = map[string]string{
	"Secret": "secrets.v1", "Service": "services.v1", "Ingress": "ingresses.v1.networking.k8s.io", "StatefulSet": "statefulsets.v1.apps",
}

// install starts a Compose project, a release as Helm makes it and a lone job, each with its writer.
func (y *year) install() {
	y.apps = []*app{
		{name: "shop", file: "shop.yaml", variable: "nomad/jobs/shop", deploy: func(file string) { y.cli("apply", "-detach", file) }},
		{name: "crm", file: "crm.yaml", variable: "secrets/crm", deploy: y.applyChart},
		{name: "wiki", file: "wiki.hcl", variable: "nomad/jobs/wiki", tag: "latest", deploy: func(file string) { y.cli("job", "run", "-detach", file) }},
	}
	y.Await("variables can be written", Patience, func() error {
		_, err := y.nodes[0].CLI("var", "put", "nomad/jobs/wiki", "PASSWORD=secret-of-wiki")
		return err
	})
	var writers sync.WaitGroup
	y.t.Cleanup(writers.Wait)
	for _, a := range y.apps {
		a.acked = map[string]time.Time{}
		y.release(a)
		a.client.Store(y.impatient(y.nodes[0]))
		writers.Go(func() { y.write(a) })
	}
	y.check()
}

func (y *year) impatient(m *Agent) *http.Client {
	client := y.visitor(m, nil, true)
	client.Timeout = 3 * time.Second
	return client
}

func (y *year) applyChart(file string) {
	for manifest := range strings.SplitSeq(string(must(os.ReadFile(file))), "---\n") {
		y.create(y.kube(y.nodes[0], chartResources[kubeObject(manifest).GetKind()]), manifest)
	}
}

// release loads a new image, which no registry has, and deploys it.
func (y *year) release(a *app) {
	a.newest++
	a.release = a.newest
	tag := a.tag
	if tag == "" {
		tag = fmt.Sprint(a.release)
	}
	program := filepath.Join(y.dir, "ledger")
	y.must(os.WriteFile(program, append(must(os.ReadFile(y.program)), byte(a.release)), 0o600))
	y.must(WriteImage(program+".tar", "localhost/"+a.name+":"+tag, program))
	y.cli("image", "load", program+".tar")
	text := string(must(os.ReadFile(filepath.Join("testdata/year", a.file))))
	text = strings.NewReplacer("@RELEASE@", fmt.Sprint(a.release), "@SITE@", y.tag).Replace(text)
	file := filepath.Join(y.dir, a.file)
	y.must(os.WriteFile(file, []byte(text), 0o600))
	a.deploy(file)
}

// write adds rows until the test ends. A request may fail, but a confirmed row must stay.
func (y *year) write(a *app) {
	for row := 0; y.t.Context().Err() == nil; row++ {
		if visit(a.client.Load(), fmt.Sprintf("http://%s.test/?%d", a.name, row)) == nil {
			a.mu.Lock()
			a.acked[fmt.Sprint(row)] = time.Now()
			a.mu.Unlock()
		}
		time.Sleep(30 * time.Millisecond)
	}
}

// mayLoseSince gives up the rows that are newer than a backup or a standby.
func (a *app) mayLoseSince(instant time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.acked, func(_ string, at time.Time) bool { return at.After(instant) })
}

func (a *app) confirmed() map[string]time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.acked)
}

// check waits until each application answers through each machine and takes writes, and looks for all that was made.
func (y *year) check() {
	y.t.Helper()
	for _, a := range y.apps {
		for _, m := range y.nodes {
			a.client.Store(y.impatient(m))
			rows := len(a.confirmed())
			y.Await(a.name+" works through "+m.Name, 3*Patience, func() error { return y.works(a, rows) })
		}
		y.volumes(a)
		y.checkSettings(a)
		if out := y.cli("var", "get", a.variable); !strings.Contains(out, "secret-of-"+a.name) {
			y.t.Fatalf("the variable of %s lacks its password: %s", a.name, out)
		}
		images := y.cli("image", "list")
		for release := 1; release <= a.newest && a.tag == ""; release++ {
			if name := fmt.Sprintf("localhost/%s:%d", a.name, release); !strings.Contains(images, name) {
				y.t.Fatalf("the image %s is gone:\n%s", name, images)
			}
		}
	}
	y.web.check()
	y.checkOthers()
	for _, resource := range chartResources {
		_, err := y.kube(y.nodes[0], resource).Get(short(), "crm", metav1.GetOptions{})
		y.must(err)
	}
	records := must(y.kube(y.nodes[0], "secrets.v1").List(short(), metav1.ListOptions{LabelSelector: "owner=helm"}))
	if got, want := len(records.Items), y.apps[1].newest; got != want {
		y.t.Fatalf("Helm has %d releases, want %d", got, want)
	}
}

// works returns an error for what may still come right. Wrong data fails the test at once.
func (y *year) works(a *app, rowsBefore int) error {
	missing := a.confirmed()
	if len(missing) <= rowsBefore {
		time.Sleep(100 * time.Millisecond)
		return fmt.Errorf("it takes no writes: %v", visit(a.client.Load(), "http://"+a.name+".test/?probe"))
	}
	resp, err := a.client.Load().Get("http://" + a.name + ".test/")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var got struct {
		Release  int
		Password string
		Settings string
		Rows     []string
		Torn     bool
	}
	if err := json.NewDecoder(resp.Body).Decode(&got); err != nil {
		return fmt.Errorf("%s: %w", resp.Status, err)
	}
	for _, row := range got.Rows {
		delete(missing, row)
		if row == mistake {
			y.t.Fatalf("%s has a row from after the backup that was restored", a.name)
		}
	}
	if got.Torn || len(missing) > 0 {
		y.t.Fatalf("%s has lost %d confirmed rows; its volumes disagree: %v\n%s", a.name, len(missing), got.Torn, y.logs())
	}
	if strings.TrimSpace(got.Settings) != a.settings {
		return fmt.Errorf("it has the settings %q, want %q", got.Settings, a.settings)
	}
	if got.Release != a.release || got.Password != "secret-of-"+a.name {
		return fmt.Errorf("it runs release %d with the password %q, want release %d", got.Release, got.Password, a.release)
	}
	return nil
}

func (y *year) readJSON(into any, args ...string) {
	y.t.Helper()
	y.must(json.Unmarshal([]byte(y.cli(args...)), into))
}
