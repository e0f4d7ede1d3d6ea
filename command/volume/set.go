package volume

import (
	"context"
	"flag"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
)

// Set is "volume set".
var Set = &base.Command{
	Name: "volume set", Synopsis: "Change how a volume is copied, or grow it", Args: "VOLUME", MinArgs: 1, MaxArgs: 1,
	Long: `Changes the settings that you give, and keeps the others. No task restarts. ` +
		`This is for volumes without a volume block of your own, such as those of Compose files and of steppe run -v. ` +
		`If a job's volume block has settings, change them there.
To turn a setting off, write -standby=false.`,
	Example: "steppe volume set -standby -standby-interval 10s pgdata\nsteppe volume set -backup=false cache\n" +
		"steppe volume set -before-backup 'redis-cli SAVE' redisdata\nsteppe volume set -size 20GiB pgdata",
	New: func() base.Runner { return &set{} },

	WarnsOfRisks: true,
}

type set struct {
	flags                        *flag.FlagSet
	backup, standby, autoPromote bool
	command                      string
	interval, maxPause           time.Duration
	sizeMB                       int
}

func (s *set) Flags(fs *flag.FlagSet) {
	s.flags = fs
	fs.BoolVar(&s.backup, "backup", false, "Include the volume in backups. By default, those that Steppe made are included.")
	fs.StringVar(&s.command, "before-backup", "", "A shell `command` that runs in a task that mounts the volume before each backup. An empty one removes it.")
	fs.DurationVar(&s.maxPause, "max-pause", model.DefaultMaxPause, "The longest `duration` for which a copy may pause the volume's tasks.")
	fs.BoolVar(&s.standby, "standby", false, "Keep a copy on another node.")
	fs.DurationVar(&s.interval, "standby-interval", model.DefaultStandbyInterval, "The `duration` between two renewals of the standby.")
	fs.BoolVar(&s.autoPromote, "auto-promote", false, "Promote the standby when the volume's node is lost. Its groups need stop_on_client_after.")
	sizeFlag(fs, &s.sizeMB, "The new `size` of a volume that has one, such as 20GiB. It can only grow.")
}

// sizeFlag registers -size. A bare number is in MB, as in a job file.
func sizeFlag(fs *flag.FlagSet, sizeMB *int, usage string) {
	fs.Func("size", usage, func(text string) error {
		if _, err := strconv.Atoi(text); err == nil {
			text += "MiB"
		}
		bytes, err := humanize.ParseBytes(text)
		if err != nil || bytes == 0 || bytes > math.MaxInt32<<20 {
			return model.Errorf(model.CodeInvalid, "write a size such as 10GiB")
		}
		*sizeMB = int((bytes + 1<<20 - 1) >> 20)
		return nil
	})
}

// given returns value if the option was given, and otherwise nil.
func given[T any](fs *flag.FlagSet, name string, value T) *T {
	if base.Given(fs, name) {
		return &value
	}
	return nil
}

func (s *set) Run(ctx context.Context, o *base.IO, args []string) error {
	command := []string{}
	if strings.TrimSpace(s.command) != "" {
		command = []string{"sh", "-c", s.command}
	}
	change := copies.Change{
		Backup: given(s.flags, "backup", s.backup), BeforeBackup: given(s.flags, "before-backup", command), MaxPause: given(s.flags, "max-pause", s.maxPause),
		Standby: given(s.flags, "standby", s.standby), StandbyInterval: given(s.flags, "standby-interval", s.interval),
		AutoPromote: given(s.flags, "auto-promote", s.autoPromote), SizeMB: given(s.flags, "size", s.sizeMB),
	}
	if change == (copies.Change{}) {
		return model.Errorf(model.CodeInvalid, "give a setting to change, such as -standby; steppe volume status shows the present ones")
	}
	v, err := findHost(ctx, o, args[0])
	if err != nil {
		return err
	}
	out, err := o.Client.Volumes().Set(ctx, v.Namespace, v.ID, change)
	if err != nil {
		return err
	}
	o.Say("Volume %s is changed", base.Clean(v.Name))
	if out.Volume.Policy.StandbyEvery() > 0 && (v.Standby == nil || v.Standby.At == 0) {
		o.Say("Its standby protects it once the first copy is whole. See: %s", commandFor("status", v))
	}
	if s.autoPromote && len(v.KeptBy) > 0 {
		o.Say("An instance of a StatefulSet or stateful group now stops when its node loses the servers, so that a promotion makes no second writer.")
	}
	if change.Standby != nil && !s.standby && v.Standby != nil {
		o.Say("Its standby is removed, unless a volume that its job also uses has one: such volumes have their standbys together.")
	}
	return nil
}
