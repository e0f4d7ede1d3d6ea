package db

import (
	"context"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/apps"
)

var addExtension = &base.Command{
	Name: "db extension add", Synopsis: "Add an extension to a PostgreSQL database", Args: "DB EXTENSION", MinArgs: 2, MaxArgs: 2,
	Long: "Creates the extension, and those that it needs, as the superuser. Apps can create only those that PostgreSQL marks as trusted. " +
		"The database's image must have it.",
	Example: "steppe db extension add search vector",
	New: base.Plain(func(ctx context.Context, o *base.IO, args []string) error {
		all, err := o.Client.Apps().AddExtension(ctx, args[0], args[1], nil)
		for _, e := range all {
			if e.Name == args[1] {
				o.Result("Extensions", e)
				o.Say("%s has the extension %s %s.", base.Clean(args[0]), base.Clean(e.Name), base.Clean(e.Version))
			}
		}
		if err == nil && args[1] == "pg_stat_statements" { // the others that need this say so when they are created
			o.Say("It works only if the server loads it at its start. In steppe db shell -admin, run "+
				"ALTER SYSTEM SET shared_preload_libraries = 'pg_stat_statements' (with any others that it has), and then: steppe job restart %s",
				here(o, args[0]))
		}
		return err
	}),
}

var listExtensions = &base.Command{
	Name: "db extension list", Synopsis: "List the extensions that a PostgreSQL database can have", Args: "DB", MinArgs: 1, MaxArgs: 1,
	Long:    "Lists the extensions in the database's image, and says which are installed.",
	Example: "steppe db extension list search",
	New: base.WithData(func(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
		all, err := o.Client.Apps().Extensions(ctx, args[0], nil)
		if err != nil {
			return err
		}
		if done, err := o.Data(data, all); done {
			return err
		}
		o.TableOr("The image has no extensions.", []string{"Name", "Version", "Installed", "Description"}, base.Rows(all, func(e apps.Extension) []string {
			return []string{e.Name, e.Version, map[bool]string{true: "yes", false: "no"}[e.Installed], e.Comment}
		}))
		return nil
	}),
}
