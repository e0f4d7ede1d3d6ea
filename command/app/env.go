package app

import (
	"cmp"
	"context"
	"flag"
	"io"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/envfile"
	"github.com/steppe-project/steppe/internal/textfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

var envSet = &base.Command{
	Name: "env set", Synopsis: "Set an app's environment variables or secrets", Args: "APP [NAME=VALUE...]", MinArgs: 1, MaxArgs: -1,
	Long: "Sets variables in the app's main service, and in its other services that run the same image. " +
		"A value is marked as a secret unless it is an ordinary setting, and a secret stays one. " +
		"The build of source code gets those that frameworks publish, such as VITE_*, those that its Dockerfile declares with ARG, " +
		"and those of -build." + aboutSettings,
	Example: "steppe env set shop MODE=fast WORKERS=4\nsteppe env set shop -file .env.production\nsteppe env set -previews shop MODE=test\n" +
		"steppe env set -secret shop STRIPE_KEY\nsteppe env set -secret shop/worker SSH_KEY < id_ed25519",
	New: func() base.Runner { return &envSetting{} },
}

type envSetting struct {
	changing
	secret bool
	files  base.Strings
}

const previewsUsage = "Use the variables that all of the app's previews get, instead of its own."

func (e *envSetting) Flags(fs *flag.FlagSet) {
	e.changing.Flags(fs)
	fs.BoolVar(&e.secret, "secret", false, "Mark the values as secrets. The value of a NAME without one is read from standard input, or asked for.")
	fs.BoolVar(&e.change.Plain, "plain", false, "Mark the values as plain, even if they look like passwords or keys.")
	fs.Var(&e.files, "file", "A `file` of NAME=value lines, or - to paste them.")
	fs.Var((*base.Strings)(&e.change.UnsetEnv), "unset", "Remove the variable with this `name` in the same release. Can be repeated.")
	fs.BoolVar(&e.change.Build, "build", false, "Give the variables to the app's builds too, until they are unset.")
	fs.BoolVar(&e.change.Previews, "previews", false, previewsUsage)
}

// readFile checks the file here too, so that a mistake has its name.
func (e *envSetting) readFile(o *base.IO, name string) error {
	if name == "-" && base.Terminal(o.In) != nil {
		o.Say("Paste the variables, and then press Ctrl-D.")
	}
	text, err := o.ReadText(name, envfile.MaxBytes)
	if err != nil {
		return err
	}
	if name == "-" {
		name = "standard input"
	}
	if _, err := envfile.Parse([]byte(text), envfile.Strict, nil); err != nil {
		return model.Errorf(model.CodeInvalid, "%s, %v. Nothing was changed", name, err)
	}
	e.change.EnvFile, e.change.Secret = text, e.secret
	return nil
}

func (e *envSetting) Run(ctx context.Context, o *base.IO, args []string) error {
	if e.secret && e.change.Plain {
		return model.Errorf(model.CodeInvalid, "-secret and -plain exclude each other")
	}
	if len(e.files) > 1 || len(e.files) == 0 && len(args) == 1 {
		return model.Errorf(model.CodeInvalid, "give the variables as NAME=VALUE, or in one -file")
	}
	for _, name := range e.files {
		if err := e.readFile(o, name); err != nil {
			return err
		}
	}
	values := map[string]string{}
	for i, arg := range args[1:] {
		name, value, given := strings.Cut(arg, "=")
		if _, twice := values[name]; twice {
			return model.Errorf(model.CodeInvalid, "%s is given twice", name)
		}
		if !given && (!e.secret || len(args) > 2) { // the argument may be a secret, so it is not quoted
			return model.Errorf(model.CodeInvalid, "variable number %d has no value: write NAME=VALUE, or -secret with one NAME to read standard input", i+1)
		}
		err := apps.CheckEnv(name, value)
		if err == nil && !given {
			value, err = readValue(ctx, o, name)
		}
		if err != nil {
			return err
		}
		values[name] = value
	}
	if e.secret {
		e.change.Secrets = values
	} else {
		e.change.Env = values
	}
	return e.send(ctx, o, args[0])
}

// readSecret reads a secret. A single line is decoded, and loses the line end that echo and editors add. Several lines are
// a file, such as a key, and keep all their bytes.
func readSecret(ctx context.Context, o *base.IO, name string) (string, error) {
	if tty := base.Terminal(o.In); tty != nil {
		value, err := o.AskSecret(ctx, tty, name+": ")
		return strings.TrimRight(value, "\r\n"), err
	}
	data, err := io.ReadAll(io.LimitReader(o.In, 4*apps.MaxValueBytes)) // still too long after decoding, if it is cut
	if err != nil {
		return "", err
	}
	text, err := textfile.Decode("standard input", data)
	if err != nil {
		return "", model.Errorf(model.CodeInvalid, "%w, or encode the value as base64", err)
	}
	if line := strings.TrimRight(string(text), "\r\n"); !strings.Contains(line, "\n") {
		return line, nil
	}
	return string(data), nil
}

func readValue(ctx context.Context, o *base.IO, name string) (string, error) {
	value, err := readSecret(ctx, o, name)
	if err == nil && value == "" {
		err = model.Errorf(model.CodeInvalid, "standard input has no value for %s: for an empty one, write %[1]s=", name)
	}
	return value, cmp.Or(err, apps.CheckEnv(name, value))
}

var envUnset = &base.Command{
	Name: "env unset", Synopsis: "Remove an app's environment variables or secrets", Args: "APP NAME...", MinArgs: 2, MaxArgs: -1,
	Long:    "A variable that was set by command gets the file's value again, if the file has one. One that comes from the file is removed." + aboutSettings,
	Example: "steppe env unset shop MODE",
	New:     func() base.Runner { return &envUnsetting{} },
}

type envUnsetting struct{ changing }

func (e *envUnsetting) Flags(fs *flag.FlagSet) {
	e.changing.Flags(fs)
	fs.BoolVar(&e.change.Previews, "previews", false, previewsUsage)
}

func (e *envUnsetting) Run(ctx context.Context, o *base.IO, args []string) error {
	e.change.UnsetEnv = args[1:]
	return e.send(ctx, o, args[0])
}

var envMark = &base.Command{
	Name: "env mark", Synopsis: "Make an app's variables secret or plain, and keep their values", Args: "APP NAME...", MinArgs: 2, MaxArgs: -1,
	Long: "A secret is stored encrypted, is never shown, and has a random value in forks. Whoever may see the app can read a plain value, " +
		"so -plain needs the right to read the secret." + aboutSettings,
	Example: "steppe env mark -plain shop BUILD_ID REGION\nsteppe env mark -secret shop/worker PARTNER",
	New:     func() base.Runner { return &envMarking{} },
}

type envMarking struct {
	changing
	secret, plain bool
}

func (e *envMarking) Flags(fs *flag.FlagSet) {
	e.changing.Flags(fs)
	fs.BoolVar(&e.secret, "secret", false, "Mark the variables as secrets.")
	fs.BoolVar(&e.plain, "plain", false, "Mark the variables as plain.")
	fs.BoolVar(&e.change.Previews, "previews", false, previewsUsage)
}

func (e *envMarking) Run(ctx context.Context, o *base.IO, args []string) error {
	switch {
	case e.secret == e.plain:
		return model.Errorf(model.CodeInvalid, "give either -secret or -plain")
	case e.secret:
		e.change.MarkSecret = args[1:]
	default:
		e.change.MarkPlain = args[1:]
	}
	return e.send(ctx, o, args[0])
}

var envList = &base.Command{
	Name: "env list", Synopsis: "List an app's environment variables, and where they come from", Args: "APP", MinArgs: 1, MaxArgs: 1,
	Long: "A secret has (secret) in place of its value; steppe env mark changes that. " +
		"Variables from the image, and from templates that you have written, are not listed.",
	Example: "steppe env list shop\nsteppe env list shop/worker",
	New:     func() base.Runner { return &envListing{} },
}

type envListing struct {
	data     base.DataOptions
	previews bool
}

func (e *envListing) Flags(fs *flag.FlagSet) {
	e.data.DataFlags(fs)
	fs.BoolVar(&e.previews, "previews", false, previewsUsage)
}

func (e *envListing) services(ctx context.Context, o *base.IO, name string) ([]apps.Service, error) {
	if !e.previews {
		return services(ctx, o, name)
	}
	app, _, err := o.Client.Apps().Get(ctx, name, nil)
	if err != nil {
		return nil, err
	}
	return []apps.Service{{Name: "previews", Variables: app.PreviewVariables}}, nil
}

func (e *envListing) Run(ctx context.Context, o *base.IO, args []string) error {
	type row struct {
		Service string
		apps.Variable
	}
	list, err := e.services(ctx, o, args[0])
	if err != nil {
		return err
	}
	rows := []row{}
	for _, s := range list {
		for _, v := range s.Variables {
			rows = append(rows, row{s.Name, v})
		}
	}
	if done, err := o.Data(e.data, rows); done {
		return err
	}
	o.TableOr("No variables. To set one: steppe env set APP NAME=VALUE", []string{"Service", "Name", "From", "Value"}, base.Rows(rows, func(r row) []string {
		if r.Secret {
			r.Value = "(secret)"
		}
		if r.Build {
			r.Source += ", also for builds"
		}
		return []string{r.Service, r.Name, string(r.Source), r.Value}
	}))
	return nil
}
