package base

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/when"
)

// changingVerbs are the last words of the commands that change the cluster's state.
const changingVerbs = "add adopt apply attach connect create delete deploy deregister detach disable disconnect dispatch drain eligibility enable " +
	"fail force move notify pause promote put register restore resume revert revoke rollback run scale set set-config silence start stop " +
	"unblock undo unset update"

// ownReasons are the options by which some commands also store a reason with what they change.
var ownReasons = []string{"reason", "message"}

// reasonFlag gives -reason and its short form -m to the commands that change something. On steppe run, -m is the memory, as in Docker.
func (c *Command) reasonFlag(fs *flag.FlagSet, o *IO) {
	name := cmp.Or(c.Alias, c.Name)
	if c.Offline || !slices.Contains(strings.Fields(changingVerbs), name[strings.LastIndex(name, " ")+1:]) {
		return
	}
	if name == "node drain" {
		o.reason = fs.Lookup("m")
		return
	}
	for _, own := range ownReasons {
		o.reason = cmp.Or(o.reason, fs.Lookup(own))
	}
	if o.reason == nil {
		fs.StringVar(&o.client.Reason, "reason", "", "A `text` that gives the reason; steppe timeline shows it.")
		o.reason = fs.Lookup("reason")
	}
	if fs.Lookup("m") == nil {
		fs.Var(synonym{fs, o.reason.Name}, "m", sameAs+o.reason.Name+".")
	}
}

var amountOfMemory = lazy.Regexp(`(?i)^\d+(\.\d+)?[mg]i?b?$`)

// warnOfMeanings speaks up if an option was probably given with the meaning that it has in another command.
func (c *Command) warnOfMeanings(fs *flag.FlagSet, o *IO) {
	shortReason := o.reason != nil && Given(fs, "m") && c.Name != "run"
	if shortReason && amountOfMemory().MatchString(o.reason.Value.String()) {
		o.Say("Warning: -m is short for -%s here, and sets no memory. For that: steppe set APP -memory %s", o.reason.Name, o.reason.Value)
	}
}

// migrators are the commands whose release may run a release command.
const migrators = "deploy,run,apply,job run,set,env set,env unset,env mark,db create,db attach,db detach,promote"

// backupFlag gives -no-backup to those commands. It holds for all of their requests.
func (c *Command) backupFlag(fs *flag.FlagSet, o *IO) {
	if slices.Contains(strings.Split(migrators, ","), cmp.Or(c.Alias, c.Name)) {
		fs.BoolVar(&o.client.NoBackup, "no-backup", false, "Run the release command without a backup before it, for when none can be made.")
	}
}

// watchFlags gives the options about the watch over a release to the commands that make one. They hold for all of their requests.
func (c *Command) watchFlags(fs *flag.FlagSet, o *IO) {
	name := cmp.Or(c.Alias, c.Name)
	watched := slices.Contains(strings.Split(migrators+",domain add,domain delete", ","), name)
	if watched || name == "rollback" {
		fs.BoolVar(&o.client.NoWatch, "no-auto-rollback", false,
			"Let the release go live even if it answers with server errors, and never take it back after that.")
	}
	if watched || name == "git sync" {
		fs.BoolVar(&o.WaitsForWatch, "wait-watch", false, "Also wait for the minute in which the live release is watched, and fail if it goes bad.")
	}
}

// checkWatchFlags refuses a wait that another option rules out.
func (o *IO) checkWatchFlags(fs *flag.FlagSet) error {
	for _, name := range []string{"detach", "no-auto-rollback"} {
		if f := fs.Lookup(name); o.WaitsForWatch && f != nil && f.Value.String() == "true" {
			return fmt.Errorf("-wait-watch does not go with -%s: leave one out", name)
		}
	}
	return nil
}

// pastReaders are the commands that can show the past.
const pastReaders = "ps,status,job status,job list,job inspect,job allocs,job history,job deployments,alloc status,alloc list,node status,node list," +
	"route list,route status,service list,service status,deployment status,deployment list,eval status,eval list,alert list"

// atFlag gives -at to the commands that can show the past. It sets the time for all of their requests.
func (c *Command) atFlag(fs *flag.FlagSet, o *IO) {
	if !slices.Contains(strings.Split(pastReaders, ","), cmp.Or(c.Alias, c.Name)) {
		return
	}
	fs.Func("at", "Show the state at this `time` in the past: 90m, 03:00, 'tue 03:00', '2026-12-01 03:00'.", func(text string) (err error) {
		o.client.At, err = when.Parse(text, time.Now())
		return err
	})
}

// shown is the time that the running command shows, if it has -at. A process runs one command.
var shown atomic.Pointer[time.Time]

// Now returns the time from which the output counts ages: that of -at, or the present.
func Now() time.Time {
	if t := shown.Load(); t != nil {
		return *t
	}
	return time.Now()
}
