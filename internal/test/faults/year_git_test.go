package faults

import (
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/internal/test/dbimages"
)

const (
	webURL     = "https://web.test"
	listOrders = "SELECT coalesce(string_agg(id::text, ' '), 'none') FROM orders"
)

// gitApp is the app web of TestYear. It follows a repository, and has a database, a cron job and a preview. Once it has grown, it
// also has a replica, a volume and a fork.
type gitApp struct {
	*gitShop
	roots   *x509.CertPool
	watch   []string
	version int
	// forks counts them. The last has the rows of forkRows.
	forks    int
	forkRows string
	visitor  atomic.Pointer[browser]

	mu    sync.Mutex
	acked []string
}

// newGitApp uses only what the last release has.
func newGitApp(y *year) *gitApp {
	w := &gitApp{gitShop: &gitShop{shop: y.shop, repo: y.t.TempDir()}}
	y.t.Cleanup(func() {
		for _, command := range []string{"db list -json", "status web-db", "timeline web-db", "logs web-db -n 40"} {
			if y.t.Failed() {
				out, _ := y.nodes[0].CLI(strings.Fields(command)...) // the output has the error
				y.t.Logf("steppe %s\n%s", command, out)
			}
		}
	})
	database, image := must(dbimages.Archive("postgres")), filepath.Join(y.dir, "orders.tar")
	y.shell(addLayer, database, buildGuest(y.t, "orders"), image, ordersImage)
	y.poll("an image is loaded", 2*Patience, func() error {
		out, err := y.nodes[0].CLI("image", "load", database)
		return errors.Join(err, errorIf(err != nil, out))
	})
	y.cli("image", "load", image)
	w.secure()
	y.cli("network", "enable", "-range", networkRange)
	y.cli("ingress", "set", "-domain", "test")
	w.sh(`git init -qb main web; cd web; git config user.name t; git config user.email t@example.com`)
	w.commitVersion("0")
	w.watch = []string{"deploy", w.serveHTTP(), "-watch", "main", "-previews", "-memory", "128"}
	out := y.cli(append(w.watch, "-json")...)
	y.must(json.Unmarshal([]byte(out[strings.Index(out, "\n{"):]), &w.hook))
	y.cli("db", "create", "postgres", "-for", "web", "-name", "web-db", "-image", dbimages.Name("postgres"))
	w.roots = y.ingressAuthority()
	w.visitAt(y.nodes[0])
	w.awaitAnswer(webURL+sqlQuery("CREATE TABLE IF NOT EXISTS orders (id int); CREATE TABLE IF NOT EXISTS ticks AS SELECT now() AS at; SELECT 1"), "1")
	y.cli("cron", "add", "web", "* * * * *", "sh", "-c", `psql "$DATABASE_URL" -c 'INSERT INTO ticks VALUES (now())'`)
	w.branch("fix")

	var writer sync.WaitGroup
	y.t.Cleanup(writer.Wait)
	writer.Go(w.write)
	return w
}

// grow adds what is new since the last release.
func (w *gitApp) grow() {
	w.cli("set", "web-db", "-replica")
	w.cli("set", "web", "-volume", "/data")
	w.poll("the volume takes a file", Patience, func() error {
		got := w.visitor.Load().send(http.MethodPost, webURL+"/note", "kept")
		return errorIf(got.status != http.StatusOK, got.text)
	})
	w.cli("backup", "run")
	w.forkAnew()
}

func (w *gitApp) commitVersion(version string) string {
	text := fmt.Sprintf("FROM %s\nENV VERSION=%s %s=%s QUERY=\"SELECT 1\"\nEXPOSE 80\n", ordersImage, version, Mark, w.tag)
	w.must(os.WriteFile(w.repo+"/web/Dockerfile", []byte(text), 0o600))
	return w.sh("cd web; git add .; git commit -qm Change; git rev-parse HEAD")
}

func (w *gitApp) push() {
	w.version++
	w.pushed(w.commitVersion(fmt.Sprint(w.version)))
	w.cli("git", "logs", "web")
}

// branch makes a preview, whose version is the name of its branch.
func (w *gitApp) branch(name string) {
	w.sh("git -C web checkout -qb " + name)
	commit := w.commitVersion(name)
	w.sh("git -C web checkout -q main")
	w.pushed(commit)
	w.cli("git", "logs", "web", name)
}

func sqlQuery(statement string) string { return "/?sql=" + url.QueryEscape(statement) }

func (w *gitApp) visitAt(m *Agent) {
	b := w.browser(m, w.roots)
	b.Timeout = 5 * time.Second
	w.visitor.Store(&b)
}

// ask visits as a teammate.
func (w *gitApp) ask(address string) (string, error) {
	got := w.visitor.Load().open(address, "Accept: */*", pass.TokenHeader+": "+w.nodes[0].API.Config().Token)
	return got.text, errorIf(got.status != http.StatusOK, fmt.Sprint(got))
}

func (w *gitApp) awaitAnswer(address, want string) {
	w.t.Helper()
	w.poll(address+" answers "+want, 4*Patience, func() error {
		got, err := w.ask(address)
		return errors.Join(err, errorIf(!strings.HasSuffix(got, want), got))
	})
}

// write adds rows until the test ends. An answer with a warning of PostgreSQL confirms nothing.
func (w *gitApp) write() {
	for id := 1; w.t.Context().Err() == nil; id++ {
		got := w.visitor.Load().open(webURL+sqlQuery(fmt.Sprintf("INSERT INTO orders VALUES (%d) RETURNING id", id)), "Accept: */*")
		if got.text == fmt.Sprint(id) {
			w.mu.Lock()
			w.acked = append(w.acked, got.text)
			w.mu.Unlock()
		}
		time.Sleep(500 * time.Millisecond)
	}
}

func (w *gitApp) confirmed() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.acked)
}

// hasRows fails unless an app's database has the given rows, and returns all that it has.
func (w *gitApp) hasRows(address string, want []string) (rows string) {
	w.t.Helper()
	w.poll(address+" lists its rows", 4*Patience, func() (err error) {
		rows, err = w.ask(address + sqlQuery(listOrders))
		return err
	})
	w.wantRows(address, rows, want)
	return rows
}

func (w *gitApp) wantRows(where, rows string, want []string) {
	w.t.Helper()
	has := strings.Fields(rows)
	if lost := slices.DeleteFunc(want, func(id string) bool { return slices.Contains(has, id) }); len(lost) > 0 {
		w.t.Fatalf("%s lacks the confirmed rows %v", where, lost)
	}
}

func (w *gitApp) forkURL() string { return fmt.Sprintf("https://fork-y%d--web.test", w.forks) }

// forkAnew follows an event that may end a fork.
func (w *gitApp) forkAnew() {
	if old := fmt.Sprint("y", w.forks); strings.Contains(w.cli("fork", "list", "web"), old) {
		w.cli("fork", "delete", "-detach", "web", old)
	}
	w.visitAt(w.nodes[0])
	w.hasRows(webURL, w.confirmed())
	before := w.confirmed()
	w.forks++
	w.cli("fork", "web", "-name", fmt.Sprint("y", w.forks))
	w.forkRows = w.hasRows(w.forkURL(), before)
}

func (w *gitApp) previewWithData() {
	const preview = "https://data--web.test"
	w.cli(append(w.watch, "-detach", "-preview-data")...)
	before := w.confirmed()
	w.branch("data")
	w.hasRows(preview, before)
	w.awaitAnswer(preview+"/note", "kept")
	if got := w.visitor.Load().open(preview, "Accept: */*"); got.status != http.StatusUnauthorized {
		w.t.Errorf("the preview with data answers a stranger with %v", got)
	}
	w.sh("git -C web branch -qD data")
}

func (w *gitApp) restoreToASecond() {
	before, at := w.confirmed(), time.Now()
	w.awaitAnswer(webURL+sqlQuery("INSERT INTO orders VALUES (-1) RETURNING id"), "-1")
	w.cli("db", "restore", "web-db", "-at", at.Format(time.RFC3339Nano), "-name", "earlier")
	rows := w.cli("db", "shell", "earlier", "--", "-XqAtc", listOrders)
	w.wantRows("the restored database", rows, before)
	if strings.Contains(rows, "-1") {
		w.t.Errorf("the restored database has a later row")
	}
}

func (w *gitApp) awaitCron() {
	since := time.Now().UTC().Format(time.RFC3339)
	w.awaitAnswer(webURL+sqlQuery("SELECT max(at) > '"+since+"' FROM ticks"), "t")
}

// check waits until the app takes writes through each machine, and looks for all that it has.
func (w *gitApp) check() {
	w.t.Helper()
	for _, m := range w.nodes {
		w.visitAt(m)
		rows := len(w.confirmed())
		w.poll("web takes writes through "+m.Name, 4*Patience, func() error {
			_, err := w.ask(webURL)
			return errors.Join(err, errorIf(len(w.confirmed()) == rows, "no row is new"))
		})
	}
	w.hasRows(webURL, w.confirmed())
	w.awaitAnswer(webURL+"/env?name=VERSION", fmt.Sprint(w.version))
	w.awaitAnswer("https://fix--web.test/env?name=VERSION", "fix")
	w.prints("INSERT INTO ticks", "cron", "list", "web")
	if w.forks == 0 {
		return
	}
	w.awaitAnswer(webURL+"/note", "kept")
	w.awaitAnswer(w.forkURL()+"/note", "kept")
	w.awaitAnswer(w.forkURL()+sqlQuery(listOrders), w.forkRows)
	w.poll("the replica is in sync", 6*Patience, func() error {
		db, err := (&paired{shop: w.shop}).database("web-db")
		return errors.Join(err, errorIf(err == nil && (db.Replication == nil || !db.Replication.InSync), "it is not"))
	})
}
