package base

import (
	"cmp"
	"flag"
	"slices"
	"strings"
)

// An optionGroup is a heading in a command's help, and the names of the options under it, the most useful first.
type optionGroup struct{ title, names string }

const (
	releaseOptions = "reason wait-watch no-auto-rollback no-backup force"
	backupOptions  = "restore at key-file endpoint s3-region s3-ca-cert"
	portOptions    = "advertise bind http-port rpc-port serf-port wan-port"
)

// optionGroups are for the commands that have too many options for one list. Those that no group names come last.
var optionGroups = map[string][]optionGroup{
	"deploy": {
		{"The app", "name domain db volume e env-file start regions"},
		{"The build", "f target build output builder build-arg secret build-memory arch no-cache"},
		{"The release", releaseOptions},
		{"A git repository", "watch branch dir git-token-file new-host-key previews max-previews preview-data public-previews"},
		{"A rehearsal", "rehearse rehearse-only accept-loss with-secret with-secrets allow"},
	},
	"run": {
		{"The container of an image", "name e env-file v entrypoint u w hostname init no-healthcheck privileged once"},
		{"Its size", "count memory cpu gpus"},
		{"Its network", "p domain domain-port network"},
		{"A job file", "var var-file hcl2-strict check-index preserve-counts preserve-resources reset-counts eval-priority"},
		{"The release", "release " + releaseOptions},
	},
	"job run": {
		{"The job file", "var var-file hcl2-strict json output"},
		{"An update", "check-index preserve-counts preserve-resources reset-counts regions"},
		{"The release", releaseOptions},
	},
	"apply": {
		{"The files", "set project-name profile env-file stack var var-file"},
		{"An update", "dry-run plan prune reset yes preserve-counts preserve-resources reset-counts regions"},
		{"The release", releaseOptions},
	},
	"plan": {
		{"The files", "set project-name profile env-file stack var var-file"},
		{"An update", "prune reset force preserve-counts preserve-resources reset-counts regions"},
	},
	"set": {
		{"Size and data", "count memory cpu volume remove-volume replica no-replica"},
		{"Code and commands", "image start release port health stop-timeout build output builder"},
		{"The release", releaseOptions},
	},
	"db create": {
		{"The database", "name version image memory size replica"},
		{"Its app", "for variable parts"},
		{"The app's release", releaseOptions},
	},
	"alloc logs": {
		{"Which tasks", "job group task"},
		{"Which lines", "f tail n c since until grep stdout stderr"},
	},
	"agent": {
		{"Role and settings", "dev server client config data-dir background"},
		{"Joining a cluster", "bootstrap-expect servers join retry-join retry-join-wan encrypt bind"},
		{"The node", "node dc region node-pool node-class meta network-interface"},
		{"The log", "log-level log-json log-include-location"},
	},
	"init": {
		{"The cluster", "email region network network-range with"},
		{"Over SSH", "servers from context"},
		{"Addresses", portOptions},
		{"From a backup", backupOptions + " follow"},
	},
	"join": {
		{"The machine", "token-file name dc client with cluster-settings"},
		{"Addresses", portOptions},
		{"From a backup", backupOptions},
	},
	"operator scheduler set-config": {
		{"Preemption", "preempt-service-scheduler preempt-batch-scheduler preempt-system-scheduler preempt-sysbatch-scheduler"},
		{"Rebalancing", "rebalance rebalance-gain rebalance-moves"},
		{"The loss of many nodes", "mass-loss-threshold mass-loss-nodes mass-loss-rate"},
	},
}

// flagSection is a heading with its options.
type flagSection struct {
	title string
	flags []*flag.Flag
}

// grouped sorts a command's own options under their headings.
func (c *Command) grouped(own []*flag.Flag) (sections []flagSection) {
	rest := flagSection{title: "Options", flags: slices.Clone(own)}
	for _, group := range optionGroups[cmp.Or(c.Alias, c.Name)] {
		section := flagSection{title: group.title}
		for name := range strings.FieldsSeq(group.names) {
			if i := slices.IndexFunc(rest.flags, func(f *flag.Flag) bool { return f.Name == name }); i >= 0 {
				section.flags = append(section.flags, rest.flags[i])
				rest.flags = slices.Delete(rest.flags, i, i+1)
			}
		}
		sections = append(sections, section)
		rest.title = "Other options"
	}
	return append(sections, rest)
}

// GroupedOptions returns the names of the options for which the command's help has a heading.
func (c *Command) GroupedOptions() (names []string) {
	for _, group := range optionGroups[cmp.Or(c.Alias, c.Name)] {
		names = append(names, strings.Fields(group.names)...)
	}
	return names
}
