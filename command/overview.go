package command

import (
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/command/base"
)

// commonCommands are the commands that `steppe help` explains, in the order in which a new user needs them.
var commonCommands = []struct{ name, summary string }{
	{"agent", "Run an agent. To try Steppe: sudo steppe agent -dev"},
	{"init", "Start a cluster, on this machine or over SSH"},
	{"deploy", "Build and release your code, and print its URL"},
	{"run", "Run an image or a job file"},
	{"ps", "List the running tasks"},
	{"logs", "Print the output of an app or a job"},
	{"exec", "Run a command inside a task"},
	{"set", "Change an app's count, memory, volumes or image"},
	{"env", "List and change an app's variables"},
	{"rollback", "Go back to an earlier release"},
	{"explain", "Show why a job does not run, or a URL does not answer"},
	{"ui", "Open the web console"},
}

// subjects have the first words of all other commands.
var subjects = []struct{ title, names string }{
	{"Apps", "app cron domain fork git preview promote releases"},
	{"Jobs", "action alloc convert deployment eval job scaling start status stop validate"},
	{"Files", "apply export plan seal"},
	{"Images", "build image registry"},
	{"Data", "backup db plugin undo var volume"},
	{"Traffic", "dns ingress network route service"},
	{"Monitoring", "alert audit event monitor operation stats timeline top"},
	{"Machines", "doctor join join-token node reset server uninstall upgrade"},
	{"Cluster", "debug operator region rotate system whatif"},
	{"Access", "acl context login logout namespace quota"},
	{"Tools", "completion kubeconfig mcp version"},
}

// overview returns the text of `steppe help`.
func overview() string {
	const width, column = 80, 14
	var b strings.Builder
	b.WriteString(usage(""))
	b.WriteString("Steppe runs containers, services and batch jobs on your machines.\n\nCommon commands:\n")
	for _, c := range commonCommands {
		fmt.Fprintf(&b, "%-*s%s\n", column, "  "+c.name, c.summary)
	}
	b.WriteString("\nMore commands:\n")
	for _, subject := range subjects {
		names := strings.ReplaceAll(subject.names, " ", ", ")
		wrapped := base.Wrap(strings.Repeat(" ", column), names, width)
		fmt.Fprintf(&b, "%-*s%s\n", column, "  "+subject.title, wrapped[column:])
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
