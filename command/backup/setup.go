package backup

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/backup/source"
	"github.com/steppe-project/steppe/command/base"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/cron"
)

// AccessOf converts the settings of an S3 bucket to the form that the API takes.
func AccessOf(s engine.S3Options) backup.Access {
	return backup.Access{
		Endpoint: s.Endpoint, Region: s.Region, CACert: s.CACert, AccessKeyID: s.AccessKeyID, SecretAccessKey: s.SecretAccessKey, SessionToken: s.SessionToken,
	}
}

var initCommand = &base.Command{
	Name: "backup init", Synopsis: "Set up daily backups of the cluster and its volumes", Args: "ADDRESS", MinArgs: 1, MaxArgs: 1,
	Long: `ADDRESS is s3://BUCKET/PREFIX, or an absolute directory of one machine, to which the data of all nodes then goes. ` +
		`The credentials of a bucket are read from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and stored encrypted.
The leader tries the address before anything is stored. The command then prints the key of the backups, only this once. ` +
		`Keep it outside the cluster: without it, nobody can restore them. At a new address, the first backup begins within a minute.`,
	Example: "steppe backup init s3://backups/production\nsteppe backup init -endpoint https://s3.example.com s3://backups/production\n" +
		"steppe backup init -node m3 /mnt/backup",
	New: func() base.Runner { return &setup{} },
}

type setup struct {
	source.Options
	backup.Setup
}

func (s *setup) Flags(fs *flag.FlagSet) {
	s.S3Flags(fs)
	fs.StringVar(&s.Machine, "node", "", "The `machine` that has the directory; it may be a server that runs no tasks. Default: the one whose agent is asked.")
	fs.StringVar(&s.KeyFile, "key-file", "", "Go on with the backups that the address has, whose key is in this `file`; - is standard input.")
	fs.BoolVar(&s.TakeOver, "take-over", false, "With -key-file: take the address from the cluster that writes to it.")
	fs.BoolVar(&s.Replace, "replace", false, "Give up the present address. Its backups stay there, and need their own key.")
}

func (s *setup) Run(ctx context.Context, o *base.IO, args []string) error {
	s3, err := s.S3(o, args[0])
	if err != nil {
		return err
	}
	s.Address, s.Access = args[0], AccessOf(s3)
	if s.KeyFile != "" {
		key, err := s.Options.Key(o)
		if err != nil {
			return err
		}
		s.Setup.Key = key.String()
	}
	out, err := o.Client.Backups().Setup(ctx, &s.Setup)
	if err != nil {
		return err
	}
	at := out.Config.Destination
	o.Say("Backups go to %s. The next one is at %s; to make one now: steppe backup run", base.Clean(at.String()), stamp(out.Config.Saving.Next))
	if at.IsDirectory() {
		o.Say("They are lost with machine %s, unless the directory is on another one's disk or is copied elsewhere.", base.Clean(at.MachineName))
	}
	for _, warning := range out.Warnings {
		o.Say("Warning: %s", base.Clean(warning))
	}
	if out.Key != "" {
		o.Say("\nThis is their key. It is shown only now, and nothing can be restored without it. Keep it outside the cluster:\n")
		o.Print("%s", out.Key)
	}
	return nil
}

var setCommand = &base.Command{
	Name: "backup set", Synopsis: "Change the schedule, the retention or the credentials of backups",
	Long: "Only the settings that you name are changed. New credentials are tried before they are stored. " +
		"A shorter retention takes effect with the next backup, and the command asks first if that would delete most backups.",
	Example: "steppe backup set -schedule '0 */6 * * *' -time-zone Europe/Berlin\nsteppe backup set -keep-daily 14 -keep-monthly 12\n" +
		"AWS_ACCESS_KEY_ID=... AWS_SECRET_ACCESS_KEY=... steppe backup set -credentials",
	New: func() base.Runner { return &set{} },
}

type set struct {
	source.Options
	backup.Change
	credentials, yes bool
}

func (s *set) Flags(fs *flag.FlagSet) {
	text := func(to **string, name, usage string) {
		fs.Func(name, usage, func(value string) error { *to = &value; return nil })
	}
	number := func(to **int, name, usage string) {
		fs.Func(name, usage, func(value string) error {
			n, err := strconv.Atoi(value)
			if err != nil {
				return model.Errorf(model.CodeInvalid, "write a whole number")
			}
			*to = &n
			return nil
		})
	}
	text(&s.Schedule, "schedule", "When to make backups, as a cron `expression`. At first: "+backup.DefaultSchedule+".")
	text(&s.TimeZone, "time-zone", "The `zone` of the schedule, and of the retention's days. At first: UTC.")
	number(&s.KeepHours, "keep-hours", "Keep all backups of so many `hours`. At first: 24.")
	number(&s.KeepDaily, "keep-daily", "Keep the last backup of so many `days`. At first: 7.")
	number(&s.KeepWeekly, "keep-weekly", "Keep the last backup of so many `weeks`. At first: 4.")
	number(&s.KeepMonthly, "keep-monthly", "Keep the last backup of so many `months`. At first: 6.")
	fs.Func("verify-every", "The `time` between two verifications, such as 12h or 30d; 0 for none. At first: 7d.", func(value string) error {
		every, err := time.ParseDuration(value)
		if days, bad := strconv.ParseUint(strings.TrimSuffix(value, "d"), 10, 16); bad == nil && strings.HasSuffix(value, "d") {
			every, err = time.Duration(days)*24*time.Hour, nil
		}
		s.VerifyEvery = &every
		return err
	})
	fs.BoolVar(&s.credentials, "credentials", false,
		"Store the credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and what else the AWS variables say.")
	fs.BoolVar(&s.TakeOver, "take-over", false, "Take the address back from another cluster, which then stops making backups. In a terminal it asks first.")
	fs.BoolVar(&s.yes, "yes", false, "Do not ask.")
	s.S3Flags(fs)
}

func (s *set) Run(ctx context.Context, o *base.IO, _ []string) error {
	if s.credentials || s.Options != (source.Options{}) {
		s3, err := s.S3(o, "s3://")
		if err != nil {
			return err
		}
		if s.credentials && (s3.AccessKeyID == "" || s3.SecretAccessKey == "") {
			return model.Errorf(model.CodeInvalid, "-credentials needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
		}
		if !s.credentials { // ignore the AWS environment variables, which may be meant for another bucket
			s3 = engine.S3Options{Endpoint: s.Endpoint, Region: s.Region, CACert: s3.CACert}
		}
		s.Access = new(AccessOf(s3))
		if warning := s.Access.Warning(); warning != "" {
			o.Say("Warning: %s", warning)
		}
	}
	if s.Change == (backup.Change{}) {
		return model.Errorf(model.CodeInvalid, "name a setting to change: see steppe help backup set")
	}
	if cmp.Or(s.KeepHours, s.KeepDaily, s.KeepWeekly, s.KeepMonthly) != nil {
		if err := s.confirmRetention(ctx, o); err != nil {
			return err
		}
	}
	if s.TakeOver {
		if err := s.confirmTakeOver(ctx, o); err != nil {
			return err
		}
	}
	c, err := o.Client.Backups().Change(ctx, &s.Change)
	if err == nil {
		o.Fields(settingFields(c)...)
	}
	return err
}

// confirmTakeOver asks only in a terminal, because scripts use the option without -yes.
func (s *set) confirmTakeOver(ctx context.Context, o *base.IO) error {
	o.Say("The cluster that has the address now stops making backups, and those that it has made expire as this one makes new ones. " +
		"If it has replaced this cluster, the newest backup will then have this cluster's outdated data.")
	if s.yes || base.Terminal(o.In) == nil {
		return nil
	}
	return o.Confirm(ctx)
}

// confirmRetention asks for confirmation before a retention change that would delete most backups.
func (s *set) confirmRetention(ctx context.Context, o *base.IO) error {
	status, err := o.Client.Backups().Status(ctx)
	if err != nil || status.Config == nil {
		return err
	}
	before := status.Config.Settings
	after := s.Apply(before)
	if err := after.Keep.Check(); err != nil {
		return err
	}
	runs, err := o.Client.Backups().Runs(ctx)
	if err != nil {
		return err
	}
	now := time.Now()
	was, left := survivors(before, runs, now), survivors(after, runs, now)
	if 2*left >= was {
		return nil
	}
	o.Say("With this retention, the next backup deletes %d of the %d backups, with what they have of deleted and excluded volumes.", len(runs)-left, len(runs))
	if s.yes {
		return nil
	}
	return o.Confirm(ctx)
}

// survivors counts how many of the runs, given newest first, would be kept if another backup ran at now.
func survivors(s backup.Settings, runs []*backup.Run, now time.Time) int {
	starts := append([]int64{now.UnixNano()}, seq.Map(runs, func(r *backup.Run) int64 { return r.Started })...)
	zone, _ := cron.Zone(s.TimeZone) // the servers validate the time zone, and may know more zones
	return len(seq.Select(s.Keep.Select(starts, cmp.Or(zone, time.UTC))[1:], func(kept bool) bool { return kept }))
}

func settingFields(c *backup.Config) []string {
	s, address, verify := c.Settings, c.Destination.String(), "only on request"
	if c.Destination.Endpoint != "" {
		address += " at " + c.Destination.Endpoint
	}
	schedule := fmt.Sprintf("%s (%s), next at %s", s.Schedule, cmp.Or(s.TimeZone, "UTC"), stamp(c.Saving.Next))
	if s.VerifyEvery > 0 {
		verify = "every " + base.Age(s.VerifyEvery)
	}
	if s.Disabled {
		schedule, verify = "turned off; to turn backups on: steppe backup enable", "only on request"
	}
	keep := fmt.Sprintf("all of %d hours, %d daily, %d weekly, %d monthly", s.Keep.Hours, s.Keep.Daily, s.Keep.Weekly, s.Keep.Monthly)
	return []string{"Address", address, "Schedule", schedule, "Keep", keep, "Verify", verify}
}

var enableCommand = &base.Command{
	Name: "backup enable", Synopsis: "Turn backups on again",
	Long:    "The next backup is made at the next time of the schedule.",
	Example: "steppe backup enable",
	New: base.Plain(func(ctx context.Context, o *base.IO, _ []string) error {
		c, err := o.Client.Backups().Change(ctx, &backup.Change{Disabled: new(false)})
		if err == nil && c.Follows() {
			o.Say("The standby takes new backups again.")
		} else if err == nil {
			o.Say("Backups are on. The next one is at %s.", stamp(c.Saving.Next))
		}
		return err
	}),
}

var disableCommand = &base.Command{
	Name: "backup disable", Synopsis: "Turn backups off",
	Long: "The cluster no longer writes to the address, deletes nothing there, and raises no alerts about backups. " +
		"It keeps the address and the key, so volumes can still be restored. A standby cluster stops following.",
	Example: "steppe backup disable",
	New: base.Plain(func(ctx context.Context, o *base.IO, _ []string) error {
		c, err := o.Client.Backups().Change(ctx, &backup.Change{Disabled: new(true)})
		if err == nil && c.Follows() {
			o.Say("The standby takes no new backups, and steppe backup resume starts it with the data that it has. To follow again: steppe backup enable")
		} else if err == nil {
			o.Say("Backups are off. Those that were made are kept. To turn them on: steppe backup enable")
		}
		return err
	}),
}

var includeCommand = &base.Command{
	Name: "backup include", Synopsis: "Include a volume, or a path of a node, in backups", Args: "VOLUME | NODE:/PATH", MinArgs: 1, MaxArgs: 1,
	Long: "Backups include the volumes that Steppe made. " +
		"Static, registered and plugin volumes are only included on request, and so are the absolute paths that jobs mount. " +
		"A path becomes a registered volume. steppe backup status lists all data that is not included.",
	Example: "steppe backup include m1:/srv/photos\nsteppe backup include -node m2 media",
	New:     func() base.Runner { return &inclusion{} },
}

var excludeCommand = &base.Command{
	Name: "backup exclude", Synopsis: "Leave a volume, or a path of a node, out of backups", Args: "VOLUME | NODE:/PATH", MinArgs: 1, MaxArgs: 1,
	Long:    "Its backups are kept until the retention removes them.",
	Example: "steppe backup exclude cache",
	New:     func() base.Runner { return &inclusion{exclude: true} },

	WarnsOfRisks: true,
}

type inclusion struct {
	node    string
	exclude bool
}

func (c *inclusion) Flags(fs *flag.FlagSet) {
	fs.StringVar(&c.node, "node", "", "Only the volume on this `node`. Default: all with that name.")
}

func (c *inclusion) Run(ctx context.Context, o *base.IO, args []string) error {
	in := &backup.Inclusion{Volume: args[0], Exclude: c.exclude}
	if strings.HasPrefix(args[0], "/") {
		in.Volume, in.Path = "", args[0]
	} else if node, path, ok := strings.Cut(args[0], ":"); ok {
		in.Volume, in.Path, c.node = "", path, node
	}
	if in.Volume == "" && (c.node == "" || in.Path == "") {
		return model.Errorf(model.CodeInvalid, "write a volume's name, or a path with its node, such as m1:/srv/data")
	}
	if c.node != "" {
		n, err := o.Node(ctx, c.node)
		if err != nil {
			return err
		}
		in.NodeID = n.ID
	}
	volumes, err := o.Client.Backups().Include(ctx, in, nil)
	verb := "include"
	if c.exclude {
		verb = "leave out"
	}
	for _, v := range volumes {
		o.Say("Backups %s volume %s (%s:%s).", verb, v.Name, base.Clean(v.NodeName), base.Clean(v.HostPath))
		if !c.exclude && v.PluginID == "" {
			warnOfUntiedJobs(ctx, o, v)
		}
	}
	return err
}

func warnOfUntiedJobs(ctx context.Context, o *base.IO, v *model.HostVolume) {
	records, _ := o.Client.Backups().Volumes(ctx, v.ID, nil) // error ignored: the token may lack permission to read backups
	if len(records) != 1 || len(records[0].UntiedJobs) == 0 {
		return
	}
	for _, job := range records[0].UntiedJobs {
		o.Say("Warning: job %s mounts this path, and nothing ties it to node %s. On another node it would start without the data.",
			base.Clean(job), base.Clean(v.NodeName))
	}
	o.Say("Add this to the job:\n\n  constraint {\n    attribute = \"${node.unique.name}\"\n    value     = %q\n  }", v.NodeName)
}
