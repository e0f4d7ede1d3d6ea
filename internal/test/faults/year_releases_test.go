package faults

import (
	"fmt"
	"time"
)

// siteURL is the page of an app without data, which lives for one event.
const siteURL = "http://site.test/release"

func (y *year) release(a *app) { a.deploy(y.nextRelease(a)) }

func (y *year) releaseAndRevert(a *app) {
	job, _, err := y.nodes[0].API.Jobs().Get(y.t.Context(), a.name, nil)
	y.must(err)
	before := a.release
	y.release(a)
	time.Sleep(2 * retention)
	a.release = before
	y.cli("job", "revert", a.name, fmt.Sprint(job.Version))
}

// releaseAndRollBack is for the Compose project, whichever application the seed has picked.
func (y *year) releaseAndRollBack(*app) {
	a := y.apps[0]
	before := a.release
	y.release(a)
	a.release = before
	y.cli("rollback", a.name)
}

func (y *year) stopAndStart(a *app) {
	y.outage(a, func() { y.cli("job", "stop", a.name) })
	y.collected(a)
	y.cli("job", "start", a.name)
}

func (y *year) purgeAndUndo(a *app) {
	y.outage(a, func() {
		y.cli("job", "stop", "-purge", a.name)
		y.cli("var", "purge", a.variable)
		y.collected(a)
		y.cli("undo", "var", a.variable)
	})
	y.cli("undo", "job", a.name)
	y.prints(true, "timeline "+a.name, "job "+a.name+" was purged")
}

// collected waits until the servers have forgotten the instances of a job that has stopped.
func (y *year) collected(a *app) {
	y.Await("the instances of "+a.name+" are collected", 2*Patience, func() error {
		allocs, err := y.nodes[0].Allocs(a.name)
		if len(allocs) > 0 {
			return fmt.Errorf("%d are left", len(allocs))
		}
		return err
	})
	time.Sleep(2 * retention)
}

func (y *year) deploySite() (file string) {
	file = y.render("site.yaml", 1)
	y.pages[siteURL] = "1"
	y.cli("deploy", "-no-auto-rollback", file)
	return file
}

func (y *year) deleteSite() {
	delete(y.pages, siteURL)
	y.cli("app", "delete", "-yes", "site")
}

// breakSite has the nodes refuse an app's image. Neither its status nor a deploy of the same file may pass then.
func (y *year) breakSite(*app) {
	file := y.deploySite()
	y.cli("app", "status", "-check", "site")
	y.cli("namespace", "apply", y.writeFile("signed.hcl", "name = \"default\"\ncapabilities {\n signed_images { trust_builds = true }\n}"))
	y.blackout(func() {
		y.cli("alloc", "stop", "-detach", must(y.nodes[0].Allocs("site"))[0].ID)
		awaitOutput(y.Site, y.nodes[0], "= failed", "app", "status", "site")
	})
	failsWith(y.t, "the judge", y.verdict(), siteURL)
	y.prints(false, "app status -check site")
	y.prints(false, "deploy -no-auto-rollback "+file, `v\d+ failed`)
	delete(y.pages, siteURL)
	awaitOutput(y.Site, y.nodes[0], "= failed", "app", "status", "site")
	y.cli("namespace", "apply", y.writeFile("open.hcl", `name = "default"`))
	y.deploySite()
	y.deleteSite()
}
