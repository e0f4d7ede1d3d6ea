// Package command is the command line: the tree of commands and its entry point.
//
//	os.Exit(command.Run(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
//
// Invariants: every command is in Tree, with a synopsis and an example; all but "agent", "doctor", "init" and
// "join" talk to the HTTP API only; the manual under website/docs/cli is written from the tree.
package command

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/access"
	"github.com/steppe-project/steppe/command/alerts"
	"github.com/steppe-project/steppe/command/alloc"
	"github.com/steppe-project/steppe/command/app"
	"github.com/steppe-project/steppe/command/backup"
	"github.com/steppe-project/steppe/command/backup/extract"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/build"
	"github.com/steppe-project/steppe/command/cluster"
	"github.com/steppe-project/steppe/command/db"
	"github.com/steppe-project/steppe/command/deploy"
	"github.com/steppe-project/steppe/command/deployment"
	"github.com/steppe-project/steppe/command/eval"
	"github.com/steppe-project/steppe/command/explain"
	"github.com/steppe-project/steppe/command/files"
	"github.com/steppe-project/steppe/command/image"
	"github.com/steppe-project/steppe/command/job"
	"github.com/steppe-project/steppe/command/kubeconfig"
	"github.com/steppe-project/steppe/command/mcp"
	"github.com/steppe-project/steppe/command/namespace"
	"github.com/steppe-project/steppe/command/network"
	"github.com/steppe-project/steppe/command/node"
	"github.com/steppe-project/steppe/command/nodepool"
	"github.com/steppe-project/steppe/command/operation"
	"github.com/steppe-project/steppe/command/operator"
	"github.com/steppe-project/steppe/command/plugin"
	"github.com/steppe-project/steppe/command/quota"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/command/route"
	"github.com/steppe-project/steppe/command/scaling"
	"github.com/steppe-project/steppe/command/server"
	"github.com/steppe-project/steppe/command/service"
	"github.com/steppe-project/steppe/command/stats"
	"github.com/steppe-project/steppe/command/system"
	"github.com/steppe-project/steppe/command/timeline"
	"github.com/steppe-project/steppe/command/top"
	"github.com/steppe-project/steppe/command/ui"
	"github.com/steppe-project/steppe/command/undo"
	"github.com/steppe-project/steppe/command/upgrade"
	"github.com/steppe-project/steppe/command/variable"
	"github.com/steppe-project/steppe/command/volume"
	"github.com/steppe-project/steppe/command/whatif"
)

// Tree lists every command by name.
func Tree() []*base.Command {
	list := []*base.Command{
		completion, job.List, job.Delete, alloc.List, node.List, plugin.List,
		job.Run, job.Plan, job.Validate, job.Status, job.Stop, job.Start, job.Restart, job.Inspect, job.History, job.Scale,
		job.Autoscale, job.ScalingEvents, job.Eval, job.Allocs, job.Init, job.Dispatch, job.PeriodicForce,
		job.Deployments, deployment.JobPromote, deployment.JobFail, deployment.JobPause, deployment.JobResume, job.Revert, job.TagApply, job.TagUnset,
		deployment.List, deployment.Status, deployment.Promote, deployment.Fail, deployment.Pause, deployment.Resume, deployment.Unblock,
		alloc.Status, alloc.Checks, alloc.Logs, alloc.Stop, alloc.Restart, alloc.Signal, alloc.FS, alloc.Exec, alloc.Action, alloc.Forward,
		image.List, image.Pull, image.Prune, image.Load, image.Remove, deploy.Deploy, build.Build, build.List, build.Logs, build.Cancel,
		deploy.GitList, deploy.GitStatus, deploy.GitLogs, deploy.GitSync, deploy.GitDelete, deploy.PreviewList, deploy.PreviewDelete,
		node.Status, node.Eligibility, node.Drain, node.Lost, node.Purge, node.Config, node.MetaRead, node.MetaApply,
		nodepool.Apply, nodepool.Delete, nodepool.Info, nodepool.Init, nodepool.Jobs, nodepool.List, nodepool.Nodes,
		namespace.Apply, namespace.Delete, namespace.Inspect, namespace.List, namespace.Status,
		quota.Apply, quota.Delete, quota.Init, quota.Inspect, quota.List, quota.Status,
		volume.Adopt, volume.Create, volume.Delete, volume.Init, volume.List, volume.Register, volume.Status,
		volume.Move, volume.Promote, volume.Set,
		volume.Deregister, volume.Detach, volume.SnapshotCreate, volume.SnapshotDelete, volume.SnapshotList, plugin.Status,
		extract.Command, volume.Export, volume.Import,
		app.List, app.Status, job.AppRestart, job.AppStop, job.AppStart, app.Releases, app.Rollback, app.Promote,
		scaling.PolicyList, scaling.PolicyInfo,
		service.List, service.Info, service.Delete, service.Renumber,
		eval.List, eval.Status, explain.Eval, explain.Explain, whatif.WhatIf,
		cluster.TokenCreate, cluster.TokenList, cluster.TokenRevoke, cluster.Secure, cluster.CertificateList, cluster.CertificateRevoke,
		cluster.Init, cluster.NodeAdd, upgrade.Upgrade, cluster.Rotate, server.Members, server.Join, server.Leave, server.ForceLeave, kubeconfig.Tunnel,
		operator.RaftList, operator.RaftRemove, operator.RaftTransfer, operator.SnapshotSave, operator.SnapshotRestore,
		operator.SnapshotInspect, operator.SnapshotVerify, operator.SnapshotResume, operator.SchedulerGet, operator.SchedulerSet,
		operator.Rebalance, operator.BrakeStatus, operator.BrakeRelease, operator.AutopilotGet, operator.AutopilotSet,
		operator.AutopilotHealth, operator.FeatureList, operator.FeatureActivate, operator.FeatureLower, operator.API, operator.KeyGenerate,
		operator.KeyList, operator.KeyInstall, operator.KeyUse, operator.KeyRemove,
		operator.SigningKeyList, operator.SigningKeyRotate, operator.SigningKeyRemove, operator.ClockStatus, operator.ClockReset,
		undo.Command, ui.UI, kubeconfig.Command, system.GC, system.Monitor, system.EventStream, system.Version, system.Status, stats.Stats, top.Top,
		system.Debug, job.RunAny, job.Apply, job.Convert, job.PS, job.PlanFiles, files.Export, files.Seal, short("stop", job.Stop),
		short("start", job.Start), short("validate", job.Validate),
		short("logs", alloc.Logs), short("exec", alloc.Exec), short("action", alloc.Action),
	}
	list = append(list, machineCommands()...)
	list = append(list, route.Commands()...)
	list = append(list, network.Commands()...)
	list = append(list, alerts.Commands()...)
	list = append(list, app.SettingCommands()...)
	list = append(list, app.VerbCommands()...)
	list = append(list, app.ForkCommands()...)
	list = append(list, mcp.Commands()...)
	list = append(list, db.Commands()...)
	list = append(list, operation.Commands()...)
	list = append(list, region.Commands()...)
	list = append(list, timeline.Timeline, timeline.Audit)
	list = append(list, backup.Commands()...)
	list = append(list, variable.Commands()...)
	list = append(list, access.Commands()...)
	slices.SortFunc(list, func(a, b *base.Command) int { return strings.Compare(a.Name, b.Name) })
	return list
}

// short is another, shorter name of a command.
func short(name string, c *base.Command) *base.Command {
	alias := *c
	alias.Name, alias.Alias = name, c.Name
	alias.Long = strings.TrimSpace("The same as: steppe " + c.Name + ".\n\n" + c.Long)
	return &alias
}

// Run runs one command line (without the program's name) and returns the exit code.
func Run(args []string, in io.Reader, out, errOut io.Writer) int {
	tree := Tree()
	if len(args) == 0 {
		fmt.Fprint(errOut, overview())
		return base.ExitUnknown
	}
	if code, ok := runHelper(args[0], in, out, errOut); ok {
		return code
	}
	switch args[0] {
	case "__complete":
		completeNames(tree, in, out)
		return base.ExitOK
	case kubeconfig.CredentialProgram:
		return kubeconfig.Credential.Run(args[1:], in, out, errOut)
	case "-version", "--version", "-v":
		args = []string{"version"}
	case "-h", "-help", "--help":
		args[0] = "help"
	}
	if args[0] == "help" {
		return help(tree, args[1:], out, errOut)
	}
	if strings.HasPrefix(args[0], "-") {
		fmt.Fprintf(errOut, "Options come after the command: steppe COMMAND %s ...\nFor a list of commands: steppe help\n", base.Clean(args[0]))
		return base.ExitUnknown
	}
	if cmd, rest := find(tree, args); cmd != nil {
		return cmd.Run(rest, in, out, errOut)
	}
	prefix := deepest(tree, args)
	rest := args[len(strings.Fields(prefix)):]
	if prefix != "" && len(rest) > 0 && slices.Contains([]string{"-h", "-help", "--help"}, rest[0]) {
		fmt.Fprint(out, listing(tree, prefix))
		return base.ExitOK
	}
	if prefix != "" && len(rest) == 0 {
		fmt.Fprint(errOut, listing(tree, prefix))
		return base.ExitUnknown
	}
	if prefix != "" && strings.HasPrefix(rest[0], "-") {
		fmt.Fprintf(errOut, "Options come after the command: steppe %s COMMAND %s ...\nFor a list of commands: steppe help %s\n",
			prefix, base.Clean(rest[0]), prefix)
		return base.ExitUnknown
	}
	return unknown(tree, args, prefix, errOut)
}

// maxWords is the most words in a command's name.
const maxWords = 4

// find matches the longest command name at the beginning of args.
func find(tree []*base.Command, args []string) (*base.Command, []string) {
	for n := min(len(args), maxWords); n > 0; n-- {
		if c := lookUp(tree, args[:n]); c != nil {
			return c, args[n:]
		}
	}
	return nil, args
}

// deepest returns the longest prefix of args that starts some command's name, such as "job" or "operator raft", or
// "".
func deepest(tree []*base.Command, args []string) string {
	best := ""
	for n := 1; n <= len(args); n++ {
		name := strings.Join(args[:n], " ")
		if !slices.ContainsFunc(tree, func(c *base.Command) bool { return strings.HasPrefix(c.Name, name+" ") }) {
			break
		}
		best = name
	}
	return best
}

func help(tree []*base.Command, args []string, out, errOut io.Writer) int {
	switch strings.Join(args, " ") {
	case "":
		fmt.Fprint(out, overview())
		return base.ExitOK
	case "all":
		fmt.Fprint(out, listing(tree, ""))
		return base.ExitOK
	case "options":
		fmt.Fprint(out, job.List.SharedHelp())
		return base.ExitOK
	case "exit-codes":
		fmt.Fprint(out, ExitCodes)
		return base.ExitOK
	}
	if c, rest := find(tree, args); c != nil && len(rest) == 0 {
		fmt.Fprint(out, c.Help())
		return base.ExitOK
	}
	prefix := deepest(tree, args)
	if prefix == strings.Join(args, " ") {
		fmt.Fprint(out, listing(tree, prefix))
		return base.ExitOK
	}
	return unknown(tree, args, prefix, errOut)
}

// ExitCodes is the text of `steppe help exit-codes`.
const ExitCodes = `Exit codes:

  0    Success. After job run, start, restart, scale, eval and alloc stop, the tasks are
       running, or have completed in a batch job. After job stop, they have ended.
  1    An error occurred, or tasks failed.
  2    The request was accepted, but some instances could not be placed. They start as
       soon as a node can take them.
  127  No such command.
  130  Interrupted. A job that the command was following keeps running.

These commands differ. plan exits with 1 if the cluster differs from the files, job plan if
instances would start or stop, and both with 255 after an error. exec exits with the code of
the command that it ran.
`

// unknown reports that there is no such command, and suggests the closest one.
func unknown(tree []*base.Command, args []string, prefix string, errOut io.Writer) int {
	var names []string
	for _, c := range tree {
		words := strings.Fields(c.Name)
		for n := 1; n <= len(words); n++ {
			names = append(names, strings.Join(words[:n], " "))
		}
	}
	words := args
	if i := slices.IndexFunc(args, func(a string) bool { return strings.HasPrefix(a, "-") }); i >= 0 {
		words = args[:i]
	}
	// What follows the command's name may be its arguments.
	words = words[:min(len(words), len(strings.Fields(prefix))+1)]
	fmt.Fprintf(errOut, "No such command: steppe %s", base.Clean(strings.Join(words, " ")))
	if c := suggest(prefix, args[len(strings.Fields(prefix)):], names); c != "" {
		fmt.Fprintf(errOut, " (did you mean steppe %s?)", c)
	}
	fmt.Fprintf(errOut, "\nFor a list: steppe %s\n", strings.TrimSpace("help "+prefix))
	return base.ExitUnknown
}
