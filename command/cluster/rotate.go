package cluster

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/poll"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rotation"
)

// Rotate is "rotate".
var Rotate = &base.Command{
	Name: "rotate", Synopsis: "Replace a key of the cluster, or shut out a stolen machine", Args: "[authority|variables|gossip|network]", MaxArgs: 1,
	Long: `Replaces the certificate authority, the key that encrypts variables and other secrets, the gossip key, or the keys of the tunnels between nodes. ` +
		`No task restarts. The leader does the work, so it goes on if the command is interrupted. Without an argument, it shows the last rotations.
The rotation of the authority pauses while both are trusted, so that you can give the new certificate to all who call the API.
With -stolen, root on a server removes a machine, replaces all that it knew, and gets a list of what to change outside the cluster. ` +
		`For a stolen server, that deletes every token and prints a new one.`,
	Example: "steppe rotate variables\nsteppe rotate authority -finish\nsudo steppe rotate -stolen s3",
	New:     func() base.Runner { return &rotate{} },
}

// leaderPatience is how long the command follows a rotation without an answer.
const leaderPatience = 30 * time.Second

type rotate struct {
	theft       rotation.Theft
	finish, yes bool
	dataDir     string
}

func (c *rotate) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&c.finish, "finish", false, "For the authority: do not pause, or go on after the pause.")
	fs.StringVar(&c.theft.Machine, "stolen", "", "The name or ID of the `machine` that is in other hands.")
	fs.BoolVar(&c.theft.Server, "server", false, "With -stolen: it had a server's keys, although the cluster knows it as a client, or not at all.")
	fs.BoolVar(&c.yes, "yes", false, "With -stolen: do not ask.")
	fs.StringVar(&c.dataDir, "data-dir", "", "With -stolen: the data `directory` of this machine's agent, if it is not the usual one.")
}

func (c *rotate) Run(ctx context.Context, o *base.IO, args []string) error {
	switch stolen := c.theft.Machine != ""; {
	case c.finish && (len(args) == 0 || args[0] != rotation.Authority):
		return refuse("-finish is for steppe rotate authority")
	case stolen && len(args) > 0:
		return refuse("-stolen replaces all keys that the machine had: leave out %.40q", args[0])
	case stolen:
		return c.stolen(ctx, o)
	case c.theft.Server || c.dataDir != "":
		return refuse("-server and -data-dir need -stolen")
	case len(args) == 0:
		return showRotations(ctx, o)
	}
	if _, err := o.Client.Cluster().Rotation(ctx); err != nil { // a wrong address deserves no patience
		return err
	}
	s, err := beginRotation(ctx, o.Client, rotation.Request{What: args[0]})
	if err == nil && args[0] == rotation.Authority {
		return c.authority(ctx, o, s)
	}
	if err == nil {
		s, err = followRotation(ctx, o, s, o.Client.Cluster().Rotation)
	}
	if err != nil {
		return err
	}
	o.Print("%s", map[string]string{
		rotation.Variables: "All secrets have a new key. Save it, because new snapshots need it: steppe var key export FILE",
		rotation.Gossip:    "The gossip key is replaced. Agents keep it in their data directories, so no configuration has to change.",
		rotation.Network:   "The tunnels have new keys.",
	}[args[0]])
	tellAway(o, &s.Rotation)
	return nil
}

func (c *rotate) authority(ctx context.Context, o *base.IO, s *rotation.Status) (err error) {
	if s.Rotation.Step() == rotation.AcceptAuthority {
		if s, err = followRotation(ctx, o, s, o.Client.Cluster().Rotation); err != nil {
			return err
		}
	}
	file, err := base.ReplaceAuthority(s.Rotation.Replaced, s.Authorities, "")
	if err != nil {
		return err
	}
	if !c.finish && s.Rotation.Step() == rotation.Pause {
		o.Print("The agents trust the old and the new authority. Both certificates are in %s, and in cluster-ca.pem on every machine.\n"+
			"Give that file to all who call the API (STEPPE_CACERT, contexts, browsers), and make kubeconfigs again. Then run:\n\n"+
			"  steppe rotate authority -finish", file)
		tellAway(o, &s.Rotation)
		return nil
	}
	cfg := o.Client.Config()
	if named, err := os.ReadFile(cfg.TLS.CACert); err == nil { // a named file would count alone
		cfg.TLS.CACert, cfg.TLS.MoreCAs = "", string(named)
	}
	cfg.TLS.MoreCAs += "\n" + s.Authorities
	client, err := api.New(cfg)
	if err != nil {
		return err
	}
	if s, err = beginRotation(ctx, client, rotation.Request{What: rotation.Authority, Finish: true}); err != nil {
		return err
	}
	if s, err = followRotation(ctx, o, s, client.Cluster().Rotation); err != nil {
		return err
	}
	if file, err = base.ReplaceAuthority(s.Rotation.Replaced, s.Authorities, ""); err != nil {
		return err
	}
	o.Print("The authority is replaced, and its certificate is in %s. Earlier join tokens no longer work.", file)
	tellAway(o, &s.Rotation)
	return nil
}

func (c *rotate) stolen(ctx context.Context, o *base.IO) error {
	ask, err := theftCaller(ctx, c.dataDir)
	if err != nil {
		return err
	}
	if !c.yes {
		o.Say("This removes %s for good. If it was a server, all tokens are deleted, and machines that are down must join again.", base.Clean(c.theft.Machine))
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	s, err := ask(ctx, c.theft)
	if model.CodeOf(err) == model.CodeUnavailable {
		return fmt.Errorf("%w\nIf the servers that are left cannot elect a leader, see steppe operator raft recover, and then run this again", err)
	} else if err != nil {
		return err
	}
	if s, err = followRotation(ctx, o, s, func(ctx context.Context) (*rotation.Status, error) { return ask(ctx, rotation.Theft{}) }); err != nil {
		return err
	}
	token := ""
	if s.Rotation.OwesToken {
		token = uuid.NewString()
	}
	if _, err := base.ReplaceAuthority(s.Rotation.Replaced, s.Authorities, token); err != nil { // first, so that an interruption cannot lose it
		o.Say("Warning: the new authority and token were not saved for your commands: %v", err)
	}
	if token != "" {
		if _, err := ask(ctx, rotation.Theft{Token: token}); err != nil {
			return fmt.Errorf("the keys are replaced, but you may have no token yet: %w. Run this again", err)
		}
		o.Print("All tokens are deleted. The new management token is:\n\n  STEPPE_TOKEN=%s\n", token)
	}
	tellTheft(o, &s.Rotation)
	return nil
}

// insist repeats a call while the agent restarts or the servers elect a leader.
func insist(ctx context.Context, call func(context.Context) (*rotation.Status, error)) (s *rotation.Status, err error) {
	err = base.Retry(ctx, leaderPatience, func() error {
		s, err = call(ctx)
		return err
	})
	return s, err
}

func beginRotation(ctx context.Context, c *api.Client, r rotation.Request) (*rotation.Status, error) {
	return insist(ctx, func(ctx context.Context) (*rotation.Status, error) { return c.Cluster().Rotate(ctx, r) })
}

// followRotation prints a rotation's steps until it ends or pauses.
func followRotation(ctx context.Context, o *base.IO, s *rotation.Status, read func(context.Context) (*rotation.Status, error)) (*rotation.Status, error) {
	var step, problem string
	var since time.Time
	reads := poll.Every(pollEvery, read)
	reads.Patience = leaderPatience
	for s.Rotation.Step() != "" && s.Rotation.Step() != rotation.Pause {
		if step != s.Rotation.Step() {
			step, since = s.Rotation.Step(), time.Now()
			o.Say("Step: %s", base.Clean(step))
		} else if s.Problem != "" && s.Problem != problem && time.Since(since) > 3*time.Second {
			problem = s.Problem
			o.Say("  %s", base.Clean(problem))
		}
		var err error
		if s, err = reads.Next(ctx); err != nil {
			return nil, fmt.Errorf("%w\nThe leader goes on with the rotation. To follow it, run this again", err)
		}
	}
	return s, nil
}

func showRotations(ctx context.Context, o *base.IO) error {
	s, err := o.Client.Cluster().Rotation(ctx)
	if err != nil {
		return err
	}
	rows := base.Rows([]string{rotation.Authority, rotation.Variables, rotation.Gossip, rotation.Network}, func(what string) []string {
		return []string{what, base.Ago(s.Rotation.Finished[what])}
	})
	o.Table([]string{"Key", "Replaced"}, rows)
	switch step := s.Rotation.Step(); step {
	case "":
		tellTheft(o, &s.Rotation)
	case rotation.Pause:
		o.Print("\nBoth authorities are trusted until you run: steppe rotate authority -finish")
	default:
		o.Print("\nUnder way: %s\n%s", base.Clean(step), base.Clean(s.Problem))
	}
	return nil
}

func tellTheft(o *base.IO, r *rotation.Rotation) {
	for _, m := range r.Lost {
		if m.ID == "" {
			o.Print("The keys are replaced. No machine is named %s, so NONE WAS REMOVED: all members have the new keys.", base.Clean(m.Name))
		} else {
			o.Print("%s is removed, and the keys that it had are replaced.", base.Clean(m.Name))
		}
	}
	tellAway(o, r)
	if len(r.Outside) > 0 {
		o.Print("\nDo these yourself:")
	}
	for _, line := range r.Outside {
		o.Print("- %s", base.Clean(line))
	}
}

func tellAway(o *base.IO, r *rotation.Rotation) {
	for _, m := range r.Away {
		switch name := base.Clean(m.Name); {
		case r.What == rotation.Network:
			o.Print("%s was away, and keeps its key.", name)
		case m.Server || r.ServerLost():
			o.Print("%s was away. To let it back in, run there the line of: steppe join-token create -agent %s", name, base.Clean(m.ID))
		default:
			o.Print("%s was away, and gets the keys when it returns.", name)
		}
	}
}

// theftCaller returns a function that calls root's socket on this machine.
func theftCaller(ctx context.Context, dataDir string) (func(context.Context, rotation.Theft) (*rotation.Status, error), error) {
	client, err := dialAdmin(ctx, cmp.Or(dataDir, base.DataDir()))
	if err != nil {
		return nil, refuse("-stolen needs root on a server whose agent runs, and a token is not enough: %v", err)
	}
	return func(ctx context.Context, t rotation.Theft) (*rotation.Status, error) {
		return insist(ctx, func(ctx context.Context) (s *rotation.Status, err error) {
			_, err = client.Put(ctx, rotation.TheftPath, nil, t, &s)
			return s, err
		})
	}, nil
}
