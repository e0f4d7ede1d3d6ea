package operator

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// The commands on the keys that sign the identities of tasks.
var (
	SigningKeyList = &base.Command{
		Name: "operator signing-key list", Synopsis: "List the keys that sign the identities of tasks",
		Long:    "The active key signs new tokens. All keys verify tokens, and are published at /.well-known/jwks.json.",
		Example: "steppe operator signing-key list",
		New:     base.ShowCluster(api.Cluster.SigningKeys, listSigningKeys),
	}
	SigningKeyRotate = &base.Command{
		Name: "operator signing-key rotate", Synopsis: "Sign the identities of tasks with a new key",
		Long:    "Tokens of earlier keys stay valid until those keys are removed. AWS and Microsoft Entra need RS256.",
		Example: "steppe operator signing-key rotate -algorithm RS256",
		New:     func() base.Runner { return &signingKeyRotate{} },
	}
	SigningKeyRemove = &base.Command{
		Name: "operator signing-key delete", Synopsis: "Remove a signing key that is no longer active", Args: "ID", MinArgs: 1, MaxArgs: 1,
		Long:    "The tokens that the key has signed stop working. A task gets a new token when it restarts, or at half of the token's ttl.",
		Example: "steppe operator signing-key delete 8f2c1a9e-7b1d-4c55-9e0a-3d6f5b7c2e41",
		New:     base.Plain(removeSigningKey),
	}
)

func listSigningKeys(o *base.IO, keys []*model.SigningKey, _ bool) {
	rows := seq.Map(keys, func(k *model.SigningKey) []string {
		return []string{k.KeyID, k.Algorithm, k.State, base.Ago(k.CreateTime)}
	})
	o.Table([]string{"ID", "Algorithm", "State", "Created"}, rows)
}

type signingKeyRotate struct{ algorithm string }

func (r *signingKeyRotate) Flags(fs *flag.FlagSet) {
	fs.StringVar(&r.algorithm, "algorithm", "", "The new key's `algorithm`, EdDSA or RS256. The default is that of the active key.")
}

func (r *signingKeyRotate) Run(ctx context.Context, o *base.IO, _ []string) error {
	key, err := o.Client.Cluster().RotateSigningKey(ctx, r.algorithm)
	if err != nil {
		return err
	}
	o.Say("New tokens are signed with the %s key %s", key.Algorithm, key.KeyID)
	return nil
}

func removeSigningKey(ctx context.Context, o *base.IO, args []string) error {
	if err := o.Client.Cluster().DeleteSigningKey(ctx, args[0]); err != nil {
		return err
	}
	o.Say("Signing key %s is removed", args[0])
	return nil
}
