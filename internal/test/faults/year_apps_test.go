package faults

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// app is an application of a year, and what it must have.
type app struct {
	name   string
	ledger ledger
	write  func(b browser, id int) error
	read   func(browser) (ids string, err error)

	// visiting is held during each request of the app's visitor. It guards failure, which is of the first one that failed.
	visiting sync.Mutex
	failure  error

	// The rest is for those that run testdata/ledger.
	file     string // in testdata/year
	variable string // has its password
	tag      string // of every release; empty if that is the release's number
	deploy   func(file string)

	release, newest int
	settings        string // the values of MODE and TOKEN, once they are set
	configuredIn    int    // the release that has set them
}

var chartResources = map[string]string{
	"Secret": "secrets.v1", "Service": "services.v1", "Ingress": "ingresses.v1.networking.k8s.io", "StatefulSet": "statefulsets.v1.apps",
}

func (y *year) composeProject() *app {
	return &app{name: "shop", file: "shop.yaml", variable: "nomad/jobs/shop", deploy: func(file string) { y.cli("apply", file) }}
}

// chart is a release as Helm makes it.
func (y *year) chart() *app {
	return &app{name: "crm", file: "crm.yaml", variable: "secrets/crm", deploy: func(file string) {
		for manifest := range strings.SplitSeq(string(must(os.ReadFile(file))), "---\n") {
			y.create(y.kube(y.nodes[0], chartResources[kubeObject(manifest).GetKind()]), manifest)
		}
		y.recovers()
	}}
}

func (y *year) loneJob() *app {
	y.cli("var", "put", "nomad/jobs/wiki", "PASSWORD=secret-of-wiki")
	return &app{name: "wiki", file: "wiki.hcl", variable: "nomad/jobs/wiki", tag: "latest", deploy: func(file string) { y.cli("job", "run", file) }}
}

func (y *year) install(a *app) {
	a.read = a.readFiles
	a.write = func(b browser, id int) error {
		_, err := b.fetch(http.MethodPost, fmt.Sprintf("http://%s.test/?%d", a.name, id))
		return err
	}
	file := y.nextRelease(a)
	y.apps, y.serving = append(y.apps, a), append(y.serving, a)
	a.deploy(file)
	y.keepVisiting(a, 100*time.Millisecond)
}

// nextRelease loads a new image, which no registry has, and returns the file that deploys it.
func (y *year) nextRelease(a *app) (file string) {
	a.newest++
	program := y.writeFile("ledger", string(append(must(os.ReadFile(y.program)), byte(a.newest))))
	y.must(WriteImage(program+".tar", "localhost/"+a.name+":"+cmp.Or(a.tag, fmt.Sprint(a.newest)), program))
	y.cli("image", "load", program+".tar")
	a.release = a.newest
	return y.render(a.file, a.release)
}

// render fills in a file of testdata/year.
func (y *year) render(name string, release int) (file string) {
	blanks := strings.NewReplacer("@RELEASE@", fmt.Sprint(release), "@SITE@", y.tag, "@GATE@", y.outside+"/gate")
	return y.writeFile(name, blanks.Replace(string(must(os.ReadFile(filepath.Join("testdata/year", name))))))
}

// keepVisiting adds rows until the test ends.
func (y *year) keepVisiting(a *app, pause time.Duration) {
	ctx := y.t.Context()
	var visitor sync.WaitGroup
	y.t.Cleanup(visitor.Wait)
	visitor.Go(func() {
		for wake.Sleep(ctx, pause) {
			a.visiting.Lock()
			if err := a.addRow(y.entrance()); err != nil && a.failure == nil {
				a.failure = about(clockTime(time.Now()), err)
			}
			a.visiting.Unlock()
		}
	})
}

func (a *app) withoutVisitor(work func()) {
	a.visiting.Lock()
	defer a.visiting.Unlock()
	work()
}

func (a *app) addRow(b browser) error {
	id := a.ledger.begin("a visitor")
	err := a.write(b, id)
	if err == nil {
		a.ledger.acknowledge(id, "")
	}
	return err
}

// readFiles fails unless the app has the right code and settings, and its two volumes are of one instant.
func (a *app) readFiles(b browser) (ids string, err error) {
	type state struct {
		Release            int
		Password, Settings string
		Torn               bool
	}
	var got struct {
		state
		Rows []string
	}
	text, err := b.fetch(http.MethodGet, "http://"+a.name+".test/")
	if err == nil {
		err = json.Unmarshal([]byte(text), &got)
	}
	if want := (state{Release: a.release, Password: "secret-of-" + a.name, Settings: a.settings}); err == nil && got.state != want {
		err = fmt.Errorf("it has %+v, want %+v", got.state, want)
	}
	return strings.Join(got.Rows, " "), err
}

// volumes returns the two volumes of an application, that of its data first.
func (y *year) volumes(a *app) []*model.HostVolume {
	all, _, err := y.nodes[0].API.Volumes().List(y.t.Context(), nil)
	y.must(err)
	own := seq.Select(all, func(v *model.HostVolume) bool { return strings.Contains(v.Name, a.name) })
	if len(own) != 2 {
		y.t.Fatalf("%s has %d volumes, want 2", a.name, len(own))
	}
	slices.SortFunc(own, func(v, w *model.HostVolume) int { return strings.Compare(v.Name, w.Name) })
	return own
}
