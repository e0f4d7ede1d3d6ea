package app

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/engine/outcome"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/apps/overview"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/standing"
)

// List is "app list".
var List = &base.Command{
	Name: "app list", Synopsis: "List the apps",
	Long:    "Each app has one row, which includes its databases, cron jobs and previews. A database has a row of its own while no app uses it.",
	Example: "steppe app list\nsteppe app list -namespace '*'",
	New:     base.WithData(listApps),
}

// Status is "app status".
var Status = &base.Command{
	Name: "app status", Synopsis: "Show the whole of an app", Args: "APP", MinArgs: 1, MaxArgs: 1,
	Long:    "Shows its state, source and release, with its processes, databases, volumes, domains, cron jobs, previews and regions.",
	Example: "steppe app status shop",
	New:     base.WithCheck(showStatus),
}

// shownInstances of each process keep the status on one screen.
const shownInstances = 5

func listApps(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	list, _, err := o.Client.Apps().List(ctx, nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(data, list); done {
		return err
	}
	if len(list) == 0 {
		o.Say("No apps. To make one of the code in this directory: steppe deploy")
		return nil
	}
	rows := base.Rows(list, func(s *overview.Summary) []string {
		return []string{
			o.Name(s.Namespace, s.Name), s.Standing.Word, upOf(s.Running, s.Wanted), releaseName(s.Release),
			base.Dash(cmp.Or(s.URLs...)), base.Dash(s.Source), base.Ago(s.ChangeTime),
		}
	})
	standings := seq.Map(list, func(s *overview.Summary) standing.Standing { return s.Standing })
	o.CauseTable([]string{"App", "Status", "Up", "Release", "URL", "Source", "Changed"}, rows, standings)
	return nil
}

func upOf(running, wanted int) string {
	if running+wanted == 0 {
		return "-"
	}
	return fmt.Sprintf("%d/%d", running, wanted)
}

func releaseName(number int) string {
	if number == 0 {
		return "-"
	}
	return fmt.Sprint("v", number)
}

func showStatus(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
	s, _, err := o.Client.Apps().Status(ctx, args[0], nil)
	if err != nil {
		return err
	}
	if s.Standing.Troubled() {
		o.NoteTrouble(s.Standing.String())
	}
	o.NoteTrouble(s.Outage)
	if done, err := o.Data(data, s); done {
		return err
	}
	var crons []apps.CronStatus
	if len(s.Settings.Crons) > 0 {
		if crons, _, err = o.Client.Apps().Crons(ctx, s.Name, nil); err != nil {
			return err
		}
	}
	o.Fields("App", o.Name(s.Namespace, s.Name), "Status", s.Standing.String(), "URL", base.Dash(strings.Join(seq.Abridge(s.URLs, 3), ", ")),
		"Source", describeSource(s), "Release", describeLive(s.Live))
	// The first column names each table, so they need no titles.
	table := func(rows [][]string, header ...string) {
		if len(rows) > 0 {
			o.Print("")
			o.Table(header, rows)
		}
	}
	table(processRows(s), "Process", "Status", "Up", "Memory", "Runs")
	table(instanceRows(s), "Instance", "ID", "Node", "Created", "Restarts", "Status")
	table(databaseRows(s), "Database", "Engine", "Status")
	table(volumeRows(s), "Volume", "Used By")
	table(domainRows(s), "Domain", "Leads To", "Rules")
	table(cronRows(crons), "Cron", "Schedule", "Command", "Last Run")
	table(previewRows(s), "Preview", "Commit", "URL", "Status")
	for _, d := range s.Settings.Databases {
		for _, warning := range d.Warnings {
			o.Say("Warning: %s", base.Clean(d.Name+": "+warning))
		}
	}
	if stale := s.Live.StaleBuild(); stale != "" {
		o.Say("Warning: %s", base.Clean(stale))
	}
	if written, err := o.Client.Apps().Written(ctx, s.Name, nil); err == nil { // the status is of use without it
		for _, line := range outcome.Unkept(s.Namespace, s.Name, s.Settings.Services, written) {
			o.Say("%s", base.Clean(line))
		}
	}
	showRisks(ctx, o, s)
	return showRegions(ctx, o, s)
}

// showRisks says what the loss of a machine would cost the app.
func showRisks(ctx context.Context, o *base.IO, s *overview.Status) {
	var lines []string
	outlook := o.Outlook(ctx)
	for _, m := range outlook.Machines {
		for _, r := range m.Risks {
			obvious := outlook.Count == 1 && r.Harm == loss.NoLeader
			if r.Namespace == s.Namespace && r.App == s.Name && !obvious {
				lines = append(lines, base.RiskText(m, r))
			}
		}
	}
	for _, line := range seq.Abridge(lines, shownInstances) {
		o.Say("%s", line)
	}
}

func describeSource(s *overview.Status) string {
	r := s.Repository
	switch {
	case r == nil || r.Main.Name == "":
		return base.Dash(s.Source)
	case s.Live != nil && s.Live.Commit != "" && s.Live.Commit != r.Main.Commit:
		return fmt.Sprintf("%s, runs %.7s, while %s is at %.7s", s.Source, s.Live.Commit, r.Main.Name, r.Main.Commit)
	case r.Watch:
		return fmt.Sprintf("%s, follows %s, now at %.7s", s.Source, r.Main.Name, r.Main.Commit)
	}
	return fmt.Sprintf("%s, %s at %.7s", s.Source, r.Main.Name, r.Main.Commit)
}

func describeLive(r *apps.Release) string {
	if r == nil {
		return "none is live"
	}
	text := fmt.Sprintf("v%d, %s", r.Number, base.Ago(r.CreateTime))
	if r.Author != "" {
		text += " by " + r.Author
	}
	if r.Reason != "" {
		text += ": " + r.Reason
	}
	if left := time.Unix(0, r.WatchedUntil).Sub(base.Now()); left > 0 {
		text += fmt.Sprintf(" (watched for another %s)", left.Round(time.Second))
	}
	return text
}

func processRows(s *overview.Status) [][]string {
	services := map[string]apps.Service{}
	for _, service := range s.Settings.Services {
		services[service.Name] = service
	}
	return base.Rows(s.Processes, func(p overview.Process) []string {
		service := services[p.Service]
		runs := cmp.Or(service.Start, overview.ShortImage(service.Image))
		return []string{p.Name, p.Standing.Word, upOf(p.Running, p.Wanted), base.Bytes(int64(service.MemoryMB) << 20), base.Dash(runs)}
	})
}

func instanceRows(s *overview.Status) (rows [][]string) {
	for _, p := range s.Processes {
		troubled := seq.Select(p.Instances, func(a standing.AllocRow) bool { return a.Standing.Cause != "" })
		all := append(troubled, seq.Select(p.Instances, func(a standing.AllocRow) bool { return a.Standing.Cause == "" })...)
		for _, a := range all[:min(len(all), shownInstances)] {
			rows = append(rows, []string{p.Name, base.ShortID(a.ID, false), a.NodeName, base.Ago(a.CreateTime), fmt.Sprint(a.Restarts), a.Standing.String()})
		}
		if more := len(all) - shownInstances; more > 0 {
			rows = append(rows, []string{p.Name, "", "", "", "", fmt.Sprintf("%d more: see steppe ps", more)})
		}
	}
	return rows
}

func databaseRows(s *overview.Status) [][]string {
	return base.Rows(s.Settings.Databases, func(d apps.Database) []string {
		return []string{d.Name, d.Engine + " " + d.Version, cmp.Or(s.DatabaseStandings[d.Name].String(), "deleted")}
	})
}

func volumeRows(s *overview.Status) (rows [][]string) {
	var volumes []apps.Volume
	for _, service := range s.Settings.Services {
		for _, v := range service.Volumes {
			if i := slices.Index(volumes, v); i >= 0 {
				rows[i][1] += ", " + cmp.Or(service.Process, service.Name)
			} else {
				volumes = append(volumes, v)
				rows = append(rows, []string{cmp.Or(v.Path, v.Name), cmp.Or(service.Process, service.Name)})
			}
		}
	}
	return rows
}

func domainRows(s *overview.Status) (rows [][]string) {
	for _, service := range s.Settings.Services {
		for _, d := range service.Domains {
			target := cmp.Or(d.Redirect, service.Process, service.Name)
			rows = append(rows, []string{d.Host, target, base.Dash(rulesOf(d))})
		}
	}
	return rows
}

func cronRows(crons []apps.CronStatus) [][]string {
	return base.Rows(crons, func(c apps.CronStatus) []string {
		schedule := strings.TrimSpace(c.Schedule + " " + c.TimeZone)
		if c.Stopped {
			schedule += " (stopped)"
		}
		last := "-"
		if len(c.Runs) > 0 {
			last = base.Ago(c.Runs[0].StartTime) + ", " + c.Runs[0].Status
		}
		return []string{c.Name, schedule, strings.Join(c.Command, " "), last}
	})
}

func previewRows(s *overview.Status) [][]string {
	return base.Rows(cmp.Or(s.Repository, &repos.Source{}).Previews, func(b repos.Branch) []string {
		return []string{b.Name, fmt.Sprintf("%.7s", b.Commit), base.Dash(cmp.Or(b.URLs...)), standing.Standing{Word: b.Status, Cause: b.Reason}.String()}
	})
}

// showRegions compares what each region runs.
func showRegions(ctx context.Context, o *base.IO, s *overview.Status) error {
	if len(s.Regions) == 0 {
		return nil
	}
	for _, id := range s.Jobs {
		job, _, err := o.Client.Jobs().Get(ctx, id, nil)
		if err != nil {
			return err
		}
		if len(s.Jobs) > 1 && job.Rollout() > 0 {
			o.Title("Process " + id)
		}
		region.Section(ctx, o, job)
	}
	return nil
}
