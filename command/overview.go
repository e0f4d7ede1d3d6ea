package command

import (
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/command/base"
)

// A helpSection is a group of rows on the first screen of help.
type helpSection struct {
	title string
	rows  []helpRow
}

// A helpRow describes commands, or nouns that have subcommands.
type helpRow struct {
	names   string // separated by ", "
	summary string
}

// firstScreen is what `steppe help` lists, everyday commands first. A test keeps it within 40 lines of 80 columns.
var firstScreen = []helpSection{
	{"Run applications", []helpRow{
		{"deploy, run, apply", "Run your code; an image; job, Compose or Kubernetes files"},
		{"app", "Create, list, show, restore, export and delete apps"},
		{"env, domain, set", "Change an app's variables; host names; image and size"},
		{"releases, rollback", "List an app's releases; go back to one (also: promote)"},
		{"plan, validate", "Preview a change to a job; check a job file"},
		{"stop, start, undo", "Stop jobs; start them again; bring back deleted things"},
		{"job, cron", "Scale, restart and inspect jobs; schedule commands"},
	}},
	{"See what is happening", []helpRow{
		{"ps, top, stats", "List running tasks; watch them live; show their usage"},
		{"ui, status, alert", "Open the web console; list jobs; list and send alerts"},
		{"logs, exec", "Print the output of tasks; run a command inside one"},
		{"timeline, audit", "Show what has happened; list who has asked for what"},
		{"explain", "Show why a job does not run, or a URL does not answer"},
		{"alloc, deployment", "Inspect and control single instances; updates"},
	}},
	{"Manage what applications use", []helpRow{
		{"service, network", "Service names and health; the network between nodes"},
		{"route, ingress, dns", "Host names, HTTPS and DNS records"},
		{"db, var, registry", "Databases; configuration and secrets; registry logins"},
		{"volume, plugin", "Data that outlives tasks; CSI plugins"},
		{"build, image, git", "Build images; list and load them; watched repositories"},
	}},
	{"Set up and operate a cluster", []helpRow{
		{"agent", "Run an agent. To try Steppe: sudo steppe agent -dev"},
		{"init, join", "Start a cluster here or over SSH; add this machine to one"},
		{"doctor", "Check this machine and its connections"},
		{"node, server, region", "Add, drain and remove machines; share between regions"},
		{"acl, login", "Tokens, policies and single sign-on"},
		{"context, kubeconfig", "Switch between clusters; configure kubectl and Helm"},
		{"namespace, quota", "Share a cluster between teams"},
		{"backup, operator", "Back up and restore; keys, Raft and scheduler settings"},
	}},
}

// overview returns the text of `steppe help`.
func overview() string {
	var b strings.Builder
	b.WriteString(usage(""))
	b.WriteString("Steppe runs containers, services and batch jobs on your machines.\n")
	for _, section := range firstScreen {
		fmt.Fprintf(&b, "\n%s:\n", section.title)
		for _, row := range section.rows {
			fmt.Fprintf(&b, "  %-21s%s\n", row.names, row.summary)
		}
	}
	b.WriteString("\n" + moreHelp + "To list all commands: steppe help all\n")
	return b.String()
}

// listing names every command that begins with the words of prefix, or all commands if it is empty.
func listing(tree []*base.Command, prefix string) string {
	var b strings.Builder
	b.WriteString(usage(prefix))
	var rows [][]string
	for _, c := range tree {
		if prefix == "" || strings.HasPrefix(c.Name, prefix+" ") {
			rows = append(rows, []string{"  " + c.Name, c.Synopsis})
		}
	}
	base.WriteTable(&b, nil, rows)
	b.WriteString("\n" + moreHelp)
	return b.String()
}

const moreHelp = "Help on a command: steppe COMMAND -help. Exit codes: steppe help exit-codes\n"

func usage(prefix string) string {
	return "Usage: steppe " + strings.TrimSpace(prefix+" COMMAND [options] [arguments]") + "\n\n"
}
