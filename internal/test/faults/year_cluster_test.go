package faults

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model/join"
)

// retention is how long eagerCollectors keep anything.
const retention = 3 * time.Second

var eagerCollectors = fmt.Sprintf(`server {
  job_gc_interval = "1s"
  job_gc_threshold = %[1]q
  eval_gc_threshold = %[1]q
  batch_eval_gc_threshold = %[1]q
  deployment_gc_threshold = %[1]q
  node_gc_threshold = %[1]q
}
client {
  gc_interval = "1s"
  gc_max_age = %[1]q
`+options+`}
plugin "docker" {
  config {
    gc { image_delay = %[1]q }
  }
}
`, retention)

// year is three machines that init and join have set up, with applications, their visitors, a bucket, a git server and a judge.
type year struct {
	*paired
	claims
	// apps run testdata/ledger. web runs testdata/orders, from git and with PostgreSQL.
	apps []*app
	web  *app
	git  *gitShop

	roots *x509.CertPool
	// entrances has a browser for each machine that visitors are sent to.
	entrances atomic.Pointer[map[string]browser]

	// outside is the URL of the bucket's service and of the gate.
	outside string
	// refused is in the paths of the objects that the bucket does not take.
	refused atomic.Pointer[string]
	// startTime is how long new instances of testdata/ledger wait at the gate.
	startTime atomic.Int64

	watch                    []string // the command that connects web to its repository
	forks, greetings, copies int
}

func newYear(t *testing.T, binary, settings string) *year {
	y := &year{paired: newPairedSite(t, settings), claims: claims{pages: map[string]string{}}}
	y.program, y.git = buildGuest(t, "ledger"), &gitShop{shop: y.shop, repo: t.TempDir()}
	y.serveOutside()
	for range 3 {
		y.addMachine(binary, join.Server)
	}
	y.awaitVoters()
	trust := must(y.nodes[0].API.Config().TLS.Load())
	y.http = &http.Client{Transport: &http.Transport{DialContext: y.dial, DisableKeepAlives: true, TLSClientConfig: trust}, Timeout: Patience}
	y.admitVisitors()
	y.judge = y.judgeCommand
	t.Cleanup(func() { y.judge = nil })
	y.cli("network", "enable", "-range", networkRange)
	y.cli("ingress", "set", "-domain", "test")
	y.backupKey = y.writeFile("backup.key", printedKey(y.cli("backup", "init", bucket)))
	y.cli("backup", "set", "-yes", "-keep-hours", "0", "-keep-daily", "1", "-keep-weekly", "0", "-keep-monthly", "0")
	return y
}

func (y *year) serveOutside() {
	l, objects := y.git.listen(), emptyBucket()
	y.outside = "http://" + l.Addr().String()
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch refused := y.refused.Load(); {
		case r.URL.Path == "/gate":
			time.Sleep(time.Duration(y.startTime.Load()))
		case refused != nil && r.Method == http.MethodPut && strings.Contains(r.URL.Path, *refused):
			w.WriteHeader(http.StatusForbidden)
		default:
			objects.ServeHTTP(w, r)
		}
	}))
}

// addMachine sets up a machine. Its commands work too, because any other may be lost.
func (y *year) addMachine(binary, role string) *Agent {
	m := y.newMachine()
	m.Use(binary)
	y.setUp(m, role)
	m.Env = append(m.Env, "STEPPE_TOKEN="+m.API.Config().Token, "STEPPE_CACERT="+m.API.Config().TLS.CACert,
		"AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret", "AWS_REGION=here", "AWS_ENDPOINT_URL="+y.outside)
	return m
}

// admitVisitors sends them to the machines that the cluster has now.
func (y *year) admitVisitors() {
	all := map[string]browser{}
	for _, m := range y.nodes {
		all[m.Name] = browser{Client: y.visitor(m, y.roots, false)}
	}
	y.entrances.Store(&all)
}

// entrance returns the browser of any machine.
func (y *year) entrance() (b browser) {
	for _, b = range *y.entrances.Load() {
		break
	}
	return b
}

func (y *year) writeFile(name, text string) (path string) {
	path = filepath.Join(y.dir, name)
	y.must(os.WriteFile(path, []byte(text), 0o700))
	return path
}
