package operator

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"flag"
	"fmt"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
)

// KeyGenerate is "operator gossip keyring generate".
var KeyGenerate = &base.Command{
	Name: "operator gossip keyring generate", Synopsis: "Generate a key for the encrypt setting", Offline: true,
	Long: `Put the key into each agent's configuration as encrypt = "...". All agents of a region, and of the regions that it is federated with, ` +
		`need the same key. To change the key of a running cluster, run the keyring commands install, use and remove, in that order.`,
	Example: "steppe operator gossip keyring generate",
	New:     base.Plain(generateKey),
}

func generateKey(_ context.Context, o *base.IO, _ []string) error {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	o.Print("%s", base64.StdEncoding.EncodeToString(key))
	return nil
}

// KeyList is "operator gossip keyring list".
var KeyList = &base.Command{
	Name: "operator gossip keyring list", Synopsis: "List the keys that agents have",
	Long:    "Shows for each key how many agents in all regions accept it and how many send with it, and names any agents that did not answer.",
	Example: "steppe operator gossip keyring list",
	New:     base.ShowCluster(api.Cluster.Keyring, listKeys),
}

func listKeys(o *base.IO, ring *api.Keyring, _ bool) {
	sayMessages(o, ring)
	rows := base.Rows(seq.SortedKeys(ring.Keys), func(key string) []string {
		return []string{key, fmt.Sprintf("%d/%d", ring.Keys[key], ring.NumNodes), fmt.Sprintf("%d/%d", ring.PrimaryKeys[key], ring.NumNodes)}
	})
	o.Table([]string{"Key", "Understood by", "Used by"}, rows)
}

// sayMessages prints a warning for each agent that reported a problem.
func sayMessages(o *base.IO, ring *api.Keyring) {
	for _, name := range seq.SortedKeys(ring.Messages) {
		o.Say("%s %s: %s", o.Paint(base.Yellow, "Warning:"), base.Clean(name), base.Clean(ring.Messages[name]))
	}
}

// KeyInstall, KeyUse and KeyRemove are the commands for the three steps of a gossip key rotation.
var (
	KeyInstall = keyChange(keyStep{op: "install", done: "Installed on %d agents", do: api.Cluster.InstallKey},
		"Make all agents accept a new key",
		"This is the first step of changing the key. Agents accept the new key, but do not send with it yet. "+
			"Next, run keyring use, and then keyring delete for the old key.")
	KeyUse = keyChange(keyStep{op: "use", done: "Used by %d agents"},
		"Have all agents send with an installed key",
		"This is the second step of changing the key. "+
			"Without -force, it is refused while any agent has not confirmed that it has the key, because that agent would be cut off.")
	KeyRemove = keyChange(keyStep{op: "delete", done: "Removed from %d agents", do: api.Cluster.RemoveKey},
		"Remove an unused key from all agents",
		"This is the last step of changing the key. From then on, an agent that has only the removed key is refused. "+
			"Also set encrypt to the new key in your configuration files, because new agents need it.")
)

// keyStep is one step of a rotation.
type keyStep struct {
	op, done string
	// do is nil for "keyring use", which also takes -force.
	do    func(c api.Cluster, ctx context.Context, key string) (*api.Keyring, error)
	force bool
}

func keyChange(step keyStep, synopsis, long string) *base.Command {
	return &base.Command{
		Name: "operator gossip keyring " + step.op, Synopsis: synopsis, Args: "KEY", MinArgs: 1, MaxArgs: 1, Long: long,
		Example: "steppe operator gossip keyring " + step.op + " \"$KEY\"",
		New:     func() base.Runner { own := step; return &own },
	}
}

func (k *keyStep) Flags(fs *flag.FlagSet) {
	if k.do == nil {
		fs.BoolVar(&k.force, "force", false, "Use the key although some agents are not known to have it.")
	}
}

func (k *keyStep) Run(ctx context.Context, o *base.IO, args []string) error {
	use := func(c api.Cluster, ctx context.Context, key string) (*api.Keyring, error) {
		return c.UseKey(ctx, key, k.force)
	}
	if k.do != nil {
		use = k.do
	}
	ring, err := use(o.Client.Cluster(), ctx, args[0])
	if err != nil {
		return err
	}
	sayMessages(o, ring)
	o.Say(k.done, ring.NumNodes)
	return nil
}
