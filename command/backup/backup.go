// Package backup has the commands for the cluster's backups, and steppe volume restore and job restore.
package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/backup"
)

// pollEvery is the polling interval while a command follows a backup or restore.
const pollEvery = 200 * time.Millisecond

// Commands returns the commands of this package.
func Commands() []*base.Command {
	return []*base.Command{
		initCommand, setCommand, enableCommand, disableCommand, includeCommand, excludeCommand,
		statusCommand, listCommand, runCommand, cancelCommand, verifyCommand, restoreCommand, jobRestoreCommand, appRestoreCommand, resumeCommand,
	}
}

func stamp(at int64) string { return base.Time(time.Unix(0, at)) }

func when(at int64) string {
	if at == 0 {
		return "never"
	}
	return stamp(at) + " (" + base.Ago(at) + ")"
}

func anotherCluster(id string) string {
	return "another cluster (" + base.Clean(base.ShortID(id, false)) + ")"
}

// progress describes an operation, such as "saving 10 MiB of 2 GiB".
func progress(p *backup.Progress) string {
	switch {
	case p.Size > 0:
		return fmt.Sprintf("%s %s of %s", p.Doing, base.Bytes(p.Done), base.Bytes(p.Size))
	case p.Done > 0:
		return p.Doing + " " + base.Bytes(p.Done)
	}
	return p.Doing
}

// follow polls the function look until it reports that the work is done, and shows the progress of the volumes that it returns.
// A terminal is redrawn in place; other output gets one line per volume.
func follow(ctx context.Context, o *base.IO, look func(context.Context) (volumes []*backup.Volume, ended bool, err error)) error {
	screen, said := o.Screen(), map[string]bool{}
	if o.Live {
		defer screen.Draw(nil)
	}
	var volumes []*backup.Volume
	looks := base.Poll(o, pollEvery, func(ctx context.Context) (ended bool, err error) {
		volumes, ended, err = look(ctx)
		return ended, err
	})
	for {
		ended, err := looks.Next(ctx)
		if ended || err != nil {
			return err
		}
		var lines []base.Line
		for _, v := range volumes {
			name, news := base.Clean(o.Name(v.Namespace, v.Name)), ""
			switch {
			case v.Progress != nil && o.Live:
				news = progress(v.Progress)
			case v.Progress != nil:
				news = v.Progress.Doing
			case v.Restore.Pending() && v.Restore.Problem != "":
				news = base.Clean(v.Restore.Problem)
			default:
				continue
			}
			lines = append(lines, base.Line{Text: name + ": " + news})
			if !o.Live && !said[v.ID+news] {
				said[v.ID+news] = true
				o.Say("%s: %s", name, news)
			}
		}
		if o.Live {
			screen.Draw(lines)
		}
	}
}
