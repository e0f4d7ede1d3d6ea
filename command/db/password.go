package db

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// restartPatience is how long a database may take to restart with its new password.
const restartPatience = 2 * time.Minute

var password = &base.Command{
	Name: "db password", Synopsis: "Give a database a new password, and its apps the new URL", Args: "DB", MinArgs: 1, MaxArgs: 1,
	Long: "Generates a password, sets it in the database and stores it in the database's variable. The database restarts, which ends all sessions, " +
		"and its apps are released with the new URL. They cannot connect until then. It also repairs a database whose data has an earlier password.",
	Example: "steppe db password shop-db",
	New:     base.Plain(changePassword),
}

func changePassword(ctx context.Context, o *base.IO, args []string) error {
	name := args[0]
	i, err := find(ctx, o, name)
	if err != nil {
		return err
	}
	users, err := usersOf(ctx, o, name)
	if err != nil {
		return err
	}
	next := rand.Text()
	if err := i.replacePassword(context.WithoutCancel(ctx), name, next); err != nil {
		return err
	}
	o.Say("%s has a new password, and restarts.", name)
	failed := awaitPassword(ctx, o, name, next)
	for _, u := range users {
		err := failed
		if ctx.Err() == nil {
			err = (&attaching{request: u}).Run(ctx, o, []string{name, u.For})
		}
		if err != nil || ctx.Err() != nil {
			o.Say("%s still has the old password: steppe db attach %s %[1]s", base.Clean(u.For), here(o, "-variable "+u.Variable+" "+name))
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// usersOf returns the services that have a database's URL. Cron jobs follow their service.
func usersOf(ctx context.Context, o *base.IO, database string) (users []apps.Attachment, err error) {
	stubs, _, err := o.Client.Jobs().List(ctx, nil)
	for _, stub := range stubs {
		job, _, err := o.Client.Jobs().Get(ctx, stub.ID, nil)
		if model.CodeOf(err) == model.CodeNotFound || err == nil && (job.ParentID != "" || job.Meta[apps.MetaApp] != "") {
			continue
		} else if err != nil {
			return nil, err
		}
		for _, u := range apps.Units(job) {
			for _, s := range u.EnvSettings() {
				if s.Database == database {
					users = append(users, apps.Attachment{For: apps.NameOf(job) + "/" + u.Name(), Variable: s.Name})
				}
			}
		}
	}
	return users, err
}

// replacePassword changes the password in the database, and then in its variable, from which the container gets it.
func (i *instance) replacePassword(ctx context.Context, name, next string) error {
	variables := i.o.Client.Variables()
	v, _, err := variables.Get(ctx, acl.JobVariables+"/"+name, nil)
	if err != nil {
		return err
	}
	if v, _, err = variables.Put(ctx, v, &v.ModifyIndex, nil); err != nil { // the same items, which shows that the token may write it
		return err
	}
	if err := i.set(ctx, name, next); err != nil {
		return failure(ctx, "the password was not changed", err)
	}
	v.Items["password"] = next
	if _, _, err := variables.Put(ctx, v, nil, nil); err != nil {
		return fmt.Errorf("the database has a new password, which was not stored: %w\nRun this, and then the command again: "+
			"steppe var put %s password=%s format=%q", err, here(i.o, v.Path), next, v.Items["format"])
	}
	return nil
}

// set makes next the password in a database's data, which may have any that its variable has had.
func (i *instance) set(ctx context.Context, name, next string) error {
	history, _, err := i.o.Client.Variables().History(ctx, acl.JobVariables+"/"+name, nil)
	if err != nil {
		return err
	}
	lines := next + "\n"
	for _, v := range history {
		lines += v.Items["password"] + "\n"
	}
	return i.run(ctx, strings.NewReader(lines), nil, i.setPasswordFromAny())
}

// KeepPassword gives a database whose data has just been restored the password that its apps have.
func KeepPassword(ctx context.Context, o *base.IO, name string) error {
	job, _, err := o.Client.Jobs().Get(ctx, name, nil)
	if err != nil {
		return err
	}
	if job.Stop {
		return errors.New("it is stopped")
	}
	ctx, cancel := context.WithTimeoutCause(ctx, restartPatience, errors.New("it has not started yet"))
	defer cancel()
	for ; ctx.Err() == nil; wake.Sleep(ctx, time.Second) {
		v, _, err := o.Client.Variables().Get(ctx, acl.JobVariables+"/"+name, nil)
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		if strings.ContainsAny(v.Items["password"], "'\\\n") {
			return errors.New("its password has a quote, a backslash or a line break")
		}
		i, err := find(ctx, o, name)
		if err == nil {
			err = i.run(ctx, nil, nil, "exec >/dev/null 2>&1\n"+i.ready)
		}
		if err == nil {
			return i.set(ctx, name, v.Items["password"])
		}
		if model.CodeOf(err) == model.CodeDenied {
			return err
		}
	}
	return context.Cause(ctx)
}

// awaitPassword waits until the database has restarted with a password, and accepts it.
func awaitPassword(ctx context.Context, o *base.IO, name, next string) error {
	for end := time.Now().Add(restartPatience); time.Now().Before(end) && ctx.Err() == nil; wake.Sleep(ctx, time.Second) {
		i, err := find(ctx, o, name)
		if err == nil && i.run(ctx, strings.NewReader(next+"\n"), nil, "exec 2>/dev/null\nread -r new\n"+i.hasPassword) == nil {
			return nil
		}
	}
	return failure(ctx, "waiting for the restart", fmt.Errorf("see steppe explain %s", here(o, name)))
}
