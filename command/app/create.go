package app

import (
	"context"

	"github.com/steppe-project/steppe/command/base"
)

var appCreate = &base.Command{
	Name: "app create", Synopsis: "Make an app, to give it settings before its first release", Args: "NAME", MinArgs: 1, MaxArgs: 1,
	Long: "Nothing runs yet. The app takes variables, domains, volumes, databases and the other settings, and its first build and release get them. " +
		"steppe deploy makes an app by itself, so this is only for what must be there first.",
	Example: "steppe app create shop\nsteppe env set shop -file .env.production\nsteppe deploy -name shop",
	New: base.Plain(func(ctx context.Context, o *base.IO, args []string) error {
		if _, err := o.Client.Apps().Create(ctx, args[0], nil); err != nil {
			return err
		}
		o.Result("Apps", args[0])
		o.Say("The app %s is made. Give it its settings, and then its code: steppe deploy %s",
			args[0], base.InNamespace(o.Client.Config().Namespace, "-name "+args[0]))
		return nil
	}),
}
