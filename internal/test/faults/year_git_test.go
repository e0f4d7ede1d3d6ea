package faults

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/test/dbimages"
)

const (
	webURL      = "https://web.test"
	webDB       = "web-db"
	versionPage = "/env?name=VERSION"
	listOrders  = "SELECT id FROM orders ORDER BY id"
)

func sqlQuery(statement string) string { return "/?sql=" + url.QueryEscape(statement) }

// installWeb makes an app that follows a repository, and has a volume and a database with a replica.
func (y *year) installWeb() {
	y.installWebWithoutVolume()
	y.cli("set", "web", "-no-auto-rollback", "-volume", "/data")
	y.must(y.entrance().send(http.MethodPost, webURL+"/note", "kept").is(http.StatusOK, "web.test"))
	y.pages[webURL+"/note"] = "kept"
}

func (y *year) installWebWithoutVolume() {
	database, image := must(dbimages.Archive("postgres")), filepath.Join(y.dir, "orders.tar")
	y.shell(addLayer, database, buildGuest(y.t, "orders"), image, ordersImage)
	y.cli("image", "load", database)
	y.cli("image", "load", image)
	y.roots = y.ingressAuthority()
	y.admitVisitors()
	y.git.sh(`git init -qb main web; cd web; git config user.name t; git config user.email t@example.com`)
	y.commitVersion("first")
	y.watch = []string{"deploy", y.git.serveHTTP(), "-watch", "main", "-previews", "-build-memory", "128"}
	y.pages[webURL+versionPage] = "first"
	out := y.cli(append(y.watch, "-json")...)
	y.must(json.Unmarshal([]byte(out[strings.Index(out, "\n{"):]), &y.git.hook))
	y.cli("db", "create", "postgres", "-replica", "-for", "web", "-name", webDB, "-image", dbimages.Name("postgres"))
	y.query("CREATE TABLE orders (id int)")

	y.web = &app{name: "web", write: insertOrder, read: func(b browser) (string, error) { return b.fetch(http.MethodGet, webURL+sqlQuery(listOrders)) }}
	y.serving = append(y.serving, y.web)
	y.keepVisiting(y.web, 500*time.Millisecond)
}

// insertOrder takes an answer with a warning of PostgreSQL for no confirmation.
func insertOrder(b browser, id int) error {
	got, err := b.fetch(http.MethodGet, webURL+sqlQuery(fmt.Sprintf("INSERT INTO orders VALUES (%d) RETURNING id", id)))
	if err != nil {
		return err
	}
	return errorIf(got != fmt.Sprint(id), got)
}

func (y *year) query(statement string) {
	y.t.Helper()
	_, err := y.ask(webURL + sqlQuery(statement))
	y.must(err)
}

func (y *year) commitVersion(version string) string {
	text := fmt.Sprintf("FROM %s\nENV VERSION=%s %s=%s QUERY=\"SELECT 1\"\nEXPOSE 80\n", ordersImage, version, Mark, y.tag)
	y.must(os.WriteFile(y.git.repo+"/web/Dockerfile", []byte(text), 0o600))
	return y.git.sh("cd web; git add .; git commit -qm Change; git rev-parse HEAD")
}

func (y *year) push(*app) {
	y.unnoticed(y.serving, func() {
		delete(y.pages, webURL+versionPage)
		y.git.pushed(y.commitVersion("second"))
		y.pages[webURL+versionPage] = "second"
		y.cli("git", "logs", "web")
	})
}

// branch makes a preview, whose version is the name of its branch.
func (y *year) branch(name string) (address string) {
	y.git.sh("git -C web checkout -qb " + name)
	commit := y.commitVersion(name)
	y.git.sh("git -C web checkout -q main")
	y.git.pushed(commit)
	address = "https://" + name + "--web.test"
	y.pages[address+versionPage] = name
	y.cli("git", "logs", "web", name)
	return address
}

func (y *year) previewWithData(*app) {
	y.cli(append(y.watch, "-detach", "-preview-data")...)
	began := time.Now()
	preview := y.branch("data")
	y.isCopy(preview, began)
	y.forget(preview)
	y.git.sh("git -C web branch -qD data")
}

// isCopy checks that a fork or a preview has the data of an instant since a time, and claims that it keeps that.
func (y *year) isCopy(address string, since time.Time) {
	y.t.Helper()
	made := time.Now()
	ids, err := y.ask(address + sqlQuery(listOrders))
	y.must(err)
	y.must(y.web.ledger.exactlyAt(ids, since, made))
	y.pages[address+sqlQuery(listOrders)], y.pages[address+"/note"] = ids, "kept"
	y.must(y.verdict())
	_, err = y.entrance().fetch(http.MethodGet, address)
	failsWith(y.t, "a stranger at "+address, err, "status 401")
}

// forget gives up the claims about the pages of a site.
func (y *year) forget(site string) {
	maps.DeleteFunc(y.pages, func(address, _ string) bool { return strings.HasPrefix(address, site) })
}

func (y *year) forkURL() string { return fmt.Sprintf("https://fork-y%d--web.test", y.forks) }

// fork makes one in place of the last, which an event may have ended. It stays, so that it meets the events that follow.
func (y *year) fork(*app) {
	y.forget(y.forkURL())
	if out, err := y.nodes[0].CLI("fork", "delete", "-detach", "web", fmt.Sprint("y", y.forks)); !strings.Contains(out, "has no fork") {
		y.must(about(out, err))
	}
	y.forks++
	began := time.Now()
	y.pages[y.forkURL()+"/note"] = "kept"
	y.cli("fork", "web", "-name", fmt.Sprint("y", y.forks))
	y.isCopy(y.forkURL(), began)
}
