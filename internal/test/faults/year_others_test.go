package faults

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/model/apps"
)

// configure gives an application a variable, a secret and a host name that its file lacks.
func (y *year) configure(a *app) {
	y.awaitRelease(a)
	change := &apps.Change{Env: map[string]string{"MODE": "fast"}, Secrets: map[string]string{"TOKEN": "set"}, AddDomains: []string{a.name + ".also.test"}}
	result, err := y.nodes[0].API.Apps().Change(short(), a.name, change, nil)
	if a.name == "crm" {
		if err == nil {
			y.t.Fatal("a workload of Helm has taken a setting")
		}
		return
	}
	y.must(err)
	a.settings, a.configuredIn = "fast set", result.Release.Number
	y.awaitRelease(a)
	y.recovers()
}

func (y *year) awaitRelease(a *app) (list []*apps.Release) {
	y.Await("no release of "+a.name+" is in progress", 3*Patience, func() (err error) {
		list, _, err = y.nodes[0].API.Apps().Releases(short(), a.name, nil)
		if err == nil && len(list) > 0 && list[0].Status.Active() {
			err = fmt.Errorf("there is %+v", list[0])
		}
		return err
	})
	return list
}

// installOthers gives web a cron job and a preview, pushes an image and runs it, and installs an operator.
func (y *year) installOthers() {
	y.query("CREATE TABLE ticks AS SELECT now() AS at")
	y.cli("cron", "add", "web", "* * * * *", "sh", "-c", `psql "$DATABASE_URL" -c 'INSERT INTO ticks VALUES (now())'`)
	y.branch("fix")

	y.cli("ingress", "set", "-registry", registryHost)
	registry := registryClient{y.t, y.http, y.nodes[0].URL() + "/v2/", y.nodes[0].API.Config().Token}
	registry.push("default/pushed", "1", buildProgram(y.t, sharedGuest), "one")
	y.cli("run", "-name", "pushed", "-e", Mark+"="+y.tag, registryHost+"/default/pushed:1")

	image, install, greeting := operatorFiles(y.t)
	y.cli("image", "load", image)
	y.cli("apply", install)
	y.cli("apply", greeting)
}

func (y *year) awaitCron() {
	address := webURL + sqlQuery("SELECT max(at) > '"+time.Now().UTC().Format(time.RFC3339)+"' FROM ticks")
	y.Await("the cron job runs", 4*Patience, func() error { return y.shows(address, "t") })
}

// takeStock looks for all that was made, beyond the judge's claims.
func (y *year) takeStock() {
	y.t.Helper()
	var images []string
	for _, a := range y.apps {
		y.volumes(a)
		y.prints(true, "var get "+a.variable, "secret-of-"+a.name)
		for release := 1; release <= a.newest && a.tag == ""; release++ {
			images = append(images, fmt.Sprintf("localhost/%s:%d", a.name, release))
		}
		if a.settings == "" {
			continue
		}
		y.must(y.shows("http://"+a.name+".also.test/release", fmt.Sprint(a.release)))
		if !slices.ContainsFunc(y.awaitRelease(a), func(r *apps.Release) bool { return r.Number == a.configuredIn }) {
			y.t.Fatalf("v%d of %s is gone:\n%s", a.configuredIn, a.name, y.cli("releases", a.name))
		}
	}
	y.prints(true, "image list", images...)
	y.prints(true, "cron list web", "INSERT INTO ticks")
	for _, resource := range chartResources {
		_, err := y.kube(y.nodes[0], resource).Get(short(), "crm", metav1.GetOptions{})
		y.must(err)
	}
	records := must(y.kube(y.nodes[0], "secrets.v1").List(short(), metav1.ListOptions{LabelSelector: "owner=helm"}))
	if got, want := len(records.Items), y.apps[1].newest; got != want {
		y.t.Fatalf("Helm has %d releases, want %d", got, want)
	}
	y.checkOthers()
}

// checkOthers looks into the pushed image, and has the operator's webhook and its leader handle a change.
func (y *year) checkOthers() {
	y.poll("the pushed image runs", 3*Patience, func() error {
		out, err := y.nodes[0].CLI("exec", "pushed", "guest", "read", "/version")
		return errors.Join(err, errorIf(!strings.Contains(out, "one for "+runtime.GOARCH), out))
	})
	y.greetings++
	text := fmt.Sprint("hello ", y.greetings)
	y.poll("the operator's webhook admits a change", 3*Patience, func() error {
		patch := fmt.Appendf(nil, `{"spec":{"text":%q}}`, text)
		_, err := y.kube(y.nodes[0], "greetings.v1.example.com").Patch(short(), "hi", types.MergePatchType, patch, metav1.PatchOptions{})
		return err
	})
	y.awaitField(y.kube(y.nodes[0], "configmaps.v1"), "hi", "data.text", text)
}
