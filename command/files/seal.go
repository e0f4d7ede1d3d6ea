package files

import (
	"cmp"
	"context"
	"flag"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/sealing"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// Seal is "seal".
var Seal = &base.Command{
	Name: "seal", Synopsis: "Encrypt a secret for a file", Args: "KIND [NAME]", MaxArgs: 2,
	Long: `Reads a value from standard input, or asks for it, and prints a text that takes its place in the block of this kind and name. ` +
		`For the files of a Compose project, the kind is compose, and for a Kubernetes object its own. ` +
		`Only the cluster can read it, and only for that object in that namespace. The line end after a single line is no part of the value.
With -key, it needs neither a token nor the cluster. -print-key prints that key, which is no secret.`,
	Example: "steppe seal -namespace shop app web\nsteppe seal compose wiki\nsteppe seal Secret smtp\nsteppe seal -print-key > cluster/seal.pub\n" +
		"steppe seal -key cluster/seal.pub var shared/smtp",
	New: func() base.Runner { return &sealer{} },
}

type sealer struct {
	keyFile  string
	printKey bool
}

func (s *sealer) Flags(fs *flag.FlagSet) {
	fs.StringVar(&s.keyFile, "key", "", "A `file` with the cluster's public key.")
	fs.BoolVar(&s.printKey, "print-key", false, "Print the cluster's public key instead.")
}

// maxValueBytes is what a variable holds.
const maxValueBytes = 64 << 10

func (s *sealer) Run(ctx context.Context, o *base.IO, args []string) error {
	if s.printKey != (len(args) == 0) {
		return model.Errorf(model.CodeInvalid, "name the block that gets the value, as in: steppe seal app web; or give only -print-key")
	}
	key, err := s.publicKey(ctx, o)
	if err != nil {
		return err
	}
	if s.printKey {
		o.Print("%s", base.Clean(key))
		return nil
	}
	object, err := objectOf(o, args)
	if err != nil {
		return err
	}
	value, err := readValue(ctx, o)
	if err != nil {
		return err
	}
	text, err := sealing.Seal(key, object, value)
	if err == nil {
		o.Print("%s", text)
	}
	return err
}

func (s *sealer) publicKey(ctx context.Context, o *base.IO) (string, error) {
	if s.keyFile != "" {
		return o.ReadText(s.keyFile, maxValueBytes)
	}
	key, err := o.Client.Declared().Key(ctx)
	if err != nil {
		return "", err
	}
	return key.PublicKey, nil
}

func objectOf(o *base.IO, args []string) (kinds.Key, error) {
	key, kind := kinds.Key{Kind: args[0], Name: strings.Join(args[1:], "")}, kinds.Named(args[0])
	if key.Kind == kinds.KindJob || key.Kind == kinds.KindCompose || key.IsManifest() {
		kind = &kinds.Kind{Name: key.Kind, Scope: kinds.Namespaced}
	}
	if kind == nil {
		names := seq.Map(kinds.All, func(k *kinds.Kind) string { return k.Name })
		return key, model.Errorf(model.CodeInvalid, "%.80q is no kind of block. The kinds are: %s, job, compose, and those of Kubernetes, such as Secret",
			key.Kind, strings.Join(names, ", "))
	}
	if kind.Scope == kinds.Namespaced {
		key.Namespace = cmp.Or(o.Client.Config().Namespace, model.DefaultNamespace)
	}
	return key, kind.Check(key)
}

func readValue(ctx context.Context, o *base.IO) (value string, err error) {
	if tty := base.Terminal(o.In); tty != nil {
		value, err = o.AskSecret(ctx, tty, "Value: ")
	} else {
		value, err = o.ReadText("-", maxValueBytes)
	}
	if line := strings.TrimSuffix(strings.TrimSuffix(value, "\n"), "\r"); !strings.Contains(line, "\n") {
		value = line
	}
	if err == nil && value == "" {
		return "", model.Errorf(model.CodeInvalid, "the value is empty: type it, or give it on standard input")
	}
	return value, err
}
