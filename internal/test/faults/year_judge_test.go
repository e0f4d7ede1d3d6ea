package faults

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/ingress/pass"
)

// claims is what must be true whenever a command has exited with 0. So an event changes it before the command that is to make it true.
type claims struct {
	// serving apps answer through every machine, take a row, and have all that they have confirmed.
	serving []*app
	// pages has the answers of further URLs.
	pages map[string]string
	// The newest backup has all rows from before savedAt.
	savedAt   time.Time
	backupKey string
}

// judgeCommand checks all claims once, and never waits. Agent.CLI calls it after each success, so no event can forget it.
func (y *year) judgeCommand(args []string, began time.Time) {
	y.judge = nil // its own commands are not judged
	defer func() { y.judge = y.judgeCommand }()
	command, ended := strings.Join(args, " "), time.Now()
	err := y.verdict()
	switch command {
	case "backup run":
		y.savedAt = began
		err = errors.Join(err, y.volumesRestore(), y.databaseRestores())
	case "backup verify", "backup status -check":
		err = errors.Join(err, y.volumesRestore())
	}
	if testing.Verbose() { // otherwise a failure would begin with all that went well
		y.t.Logf("%s steppe %.70s: %.1f s, judged in %.1f s", clockTime(ended), command, ended.Sub(began).Seconds(), time.Since(ended).Seconds())
	}
	if err != nil {
		y.t.Fatalf("steppe %s has exited with 0, but %v", command, err)
	}
}

// verdict returns the claims about apps and pages that are false now.
func (y *year) verdict() (err error) {
	for _, a := range y.serving {
		err = errors.Join(err, y.serves(a))
	}
	for address, want := range y.pages {
		err = errors.Join(err, y.shows(address, want))
	}
	return err
}

func (y *year) serves(a *app) error {
	for machine, b := range *y.entrances.Load() {
		if err := a.addRow(b); err != nil {
			return fmt.Errorf("%s does not answer through %s: %w", a.name, machine, err)
		}
	}
	return y.hasRows(a)
}

func (y *year) hasRows(a *app) error {
	asked := time.Now()
	ids, err := a.read(y.entrance())
	if err == nil {
		err = a.ledger.exactlyAt(ids, asked, time.Now())
	}
	return about(a.name, err)
}

func (y *year) shows(address, want string) error {
	got, err := y.ask(address)
	if err == nil && got != want {
		err = fmt.Errorf("it shows %q, want %q", got, want)
	}
	return about(address, err)
}

// ask visits as a teammate.
func (y *year) ask(address string) (string, error) {
	return y.entrance().fetch(http.MethodGet, address, pass.TokenHeader+": "+y.nodes[0].API.Config().Token)
}

func (b browser) fetch(method, address string, headers ...string) (string, error) {
	got := b.send(method, address, "", append(headers, "Accept: */*")...)
	return got.text, errorIf(got.status != http.StatusOK, fmt.Sprintf("status %d: %s", got.status, got.text))
}

func about(subject string, err error) error {
	if err != nil {
		return fmt.Errorf("%s: %w", subject, err)
	}
	return nil
}

// volumesRestore takes the rows of each application out of its newest backup, without the cluster's help.
func (y *year) volumesRestore() (err error) {
	for _, a := range y.apps {
		dir := y.t.TempDir()
		if out, err := y.nodes[0].CLI("backup", "extract", "-key-file", y.backupKey, bucket, y.volumes(a)[0].Name, dir); err != nil {
			return fmt.Errorf("the backup of %s does not restore: %s", a.name, out)
		}
		ids, unread := os.ReadFile(filepath.Join(dir, "rows"))
		err = errors.Join(err, unread, about("the backup of "+a.name, a.ledger.exactlyAt(string(ids), y.savedAt, time.Now())))
	}
	return err
}

// databaseRestores makes a copy of the present instant, which lacks the next row.
func (y *year) databaseRestores() error {
	y.copies++
	name, at := fmt.Sprint("copy-", y.copies), time.Now()
	y.must(y.web.addRow(y.entrance()))
	y.cli("db", "restore", webDB, "-at", at.Format(time.RFC3339Nano), "-name", name)
	ids := y.cli("db", "shell", name, "--", "-XqAtc", listOrders)
	y.cli("db", "delete", name)
	return about("the restored database", y.web.ledger.exactlyAt(ids, at, at))
}

// outage lifts the claim that an app serves while some work is done. The command that is to end the outage comes after it.
func (y *year) outage(a *app, work func()) {
	all := y.serving
	y.serving = slices.DeleteFunc(slices.Clone(all), func(other *app) bool { return other == a })
	work()
	y.serving = all
}

// blackout is an outage of all apps and pages.
func (y *year) blackout(work func()) {
	serving, pages := y.serving, y.pages
	y.serving, y.pages = nil, nil
	work()
	y.serving, y.pages = serving, pages
}

// recovers waits for the end of an outage that no command has claimed to be over.
func (y *year) recovers() {
	y.t.Helper()
	y.Await("everything serves", 3*Patience, y.verdict)
}

// interrupts runs a command that takes an app down, and must not exit before the app answers again.
func (y *year) interrupts(a *app, args ...string) {
	y.t.Helper()
	y.startsSlowly(func() { y.outage(a, func() { y.cli(args...) }) })
	y.must(y.serves(a))
	y.recovers()
}

// startsSlowly delays the instances that start during some work, so that a command which does not wait for them shows every time.
func (y *year) startsSlowly(work func()) {
	y.startTime.Store(int64(3 * time.Second))
	defer y.startTime.Store(0)
	work()
}

// unnoticed fails if the visitors of the given apps have a request fail during some work.
func (y *year) unnoticed(apps []*app, work func()) {
	y.t.Helper()
	for _, a := range apps {
		a.withoutVisitor(func() { a.failure = nil })
	}
	work()
	for _, a := range apps {
		a.withoutVisitor(func() { y.must(about("a visitor of "+a.name, a.failure)) })
	}
}
