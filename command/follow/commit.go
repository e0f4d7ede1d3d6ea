package follow

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/build/remote"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
)

// logInterval is how often the log of a commit is read.
const logInterval = 500 * time.Millisecond

// awaitCommitWatch follows the watch over the release of a deployed commit, if the user has asked for that.
func awaitCommitWatch(ctx context.Context, o *base.IO, s *repos.Source, b *repos.Branch) error {
	if !o.WaitsForWatch {
		return nil
	}
	list, _, err := o.Client.Apps().Releases(ctx, s.App, &api.Query{Namespace: b.Namespace})
	for _, r := range list {
		if r.Author == s.Actor() && r.CreateTime >= b.SeenTime {
			return Watch(ctx, o, r)
		}
	}
	return err
}

const maxTokenBytes = 32 << 10

// GitToken reads the file of -git-token-file. It returns "" if none is named.
func GitToken(o *base.IO, file string) (string, error) {
	if file == "" {
		return "", nil
	}
	text, err := o.ReadText(file, maxTokenBytes)
	token := strings.Trim(text, " \t\r\n\"'")
	if err == nil && len(strings.Fields(token)) != 1 {
		err = model.Errorf(model.CodeInvalid, "%s must have one line: TOKEN or USER:TOKEN", file)
	}
	return token, err
}

// Connected says what the git server needs of a repository that has just been connected, and follows its first commit.
func Connected(ctx context.Context, o *base.IO, c *repos.Connected, detach bool) error {
	s := c.Source
	if s.Watch {
		address := o.Client.Config().Address
		u, err := url.Parse(address)
		if err != nil || o.Tunnel != nil || cmp.Or(u.Hostname(), "localhost") == "localhost" || net.ParseIP(u.Hostname()).IsLoopback() {
			address = "on any agent that the git server can reach, at the path "
		}
		o.Say("Checking every minute. For instant releases, add a webhook with the secret %s:\n  %s%s", c.HookSecret, address, c.HookPath)
	}
	if s.Problem != "" {
		o.Say("The server's host key is now pinned: %s\nAdd this read-only key to the repository:\n  %s", s.HostKey, s.DeployKey)
		return fmt.Errorf("%s. Once it has the key, run this command again", s.Problem)
	}
	if detach {
		return nil
	}
	return Commit(ctx, o, s, "")
}

// Approval returns the command that lets a held commit go on.
func Approval(s *repos.Source) string {
	return fmt.Sprintf("steppe git sync %s", hint.InNamespace(s.Namespace, fmt.Sprintf("-approve %.7s %s", s.Main.Commit, s.App)))
}

// Commit says the log of a branch's commit until that is deployed or has failed, and keeps *s up to date.
func Commit(ctx context.Context, o *base.IO, s *repos.Source, branch string) error {
	return CommitLog(ctx, o, s, branch, o.Err, func(err error) { o.Say("Warning: %v", err) })
}

// CommitLog is like Commit, but copies the log to a writer. unread is told if that is incomplete.
func CommitLog(ctx context.Context, o *base.IO, s *repos.Source, branch string, log io.Writer, unread func(error)) error {
	var said string
	outputs := map[string]*api.Output{} // by allocation
	changes := base.Watch(o, api.Query{Namespace: s.Namespace, Wait: logInterval}, func(ctx context.Context, q *api.Query) (*repos.Source, api.Meta, error) {
		return o.Client.Git().Get(ctx, s.App, q)
	})
	for {
		b := s.Branch(branch)
		if b == nil {
			return model.Errorf(model.CodeNotFound, "%s has no preview of %q: see steppe preview list", s.App, branch)
		}
		if id := b.AllocID; id != "" {
			outputs[id] = cmp.Or(outputs[id], &api.Output{Task: repos.Task})
			if !b.Ended() {
				_ = remote.CopyLog(ctx, o.Client, id, outputs[id], log) // the next turn goes on from the cursor
			} else if err := remote.CopyRest(ctx, o.Client, id, outputs[id], log); err != nil {
				unread(remote.Unread(err))
			}
		}
		if s.Files != nil && b.Ended() {
			for _, line := range s.Files.Log {
				fmt.Fprintln(log, base.Clean(line))
			}
		}
		switch {
		case b.Commit == "":
			return fmt.Errorf("%s: %s", s.Repository, s.Problem)
		case b.Status == repos.Failed:
			return fmt.Errorf("commit %.7s was not deployed: %s", b.Commit, b.Reason)
		case b.Status == repos.Held:
			return fmt.Errorf("commit %.7s waits for a person, because %s. To go on: %s", b.Commit, b.Reason, Approval(s))
		case b.Ended() && s.Files != nil:
			o.Say("Commit %.7s is applied: %s", b.Commit, base.Clean(s.Files.Subject))
			return nil
		case b.Ended():
			return awaitCommitWatch(ctx, o, s, b)
		case s.Main.Deployed == "" && s.Main.Status == repos.Failed:
			return fmt.Errorf("the preview follows once the app itself is deployed, and that has failed: %s", s.Main.Reason)
		case b.Reason != said && b.Reason != "":
			o.Say("Waiting: %s", base.Clean(b.Reason))
		}
		said = b.Reason
		now, err := changes.Next(ctx)
		if ctx.Err() != nil {
			o.Say("No longer following; the deploy continues. See: steppe git status %s", s.App)
		}
		if err != nil {
			return err
		}
		*s = *now
	}
}
