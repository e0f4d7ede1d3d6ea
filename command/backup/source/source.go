// Package source holds code shared by the commands that take a backup destination: their options, reading the key, and choosing
// a backup by time.
package source

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/term"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/model"
)

// KeyVariable is the environment variable that may hold the encryption key of the backups.
const KeyVariable = "STEPPE_BACKUP_KEY"

const (
	maxKeyBytes    = 4 << 10
	maxBundleBytes = 1 << 20
)

// Options holds the settings for opening a backup destination.
type Options struct {
	KeyFile, Endpoint, Region, CACertFile string
}

// Flags registers all options, for a command that has no options of an agent.
func (s *Options) Flags(fs *flag.FlagSet) {
	s.KeyFlag(fs)
	s.S3Flags(fs)
}

// KeyFlag registers -key-file.
func (s *Options) KeyFlag(fs *flag.FlagSet) {
	fs.StringVar(&s.KeyFile, "key-file", "", "The `file` with the key of the backups; - is standard input. Default: "+KeyVariable+", or else the command asks.")
}

// S3Flags registers the options for a bucket. In most commands -region and -ca-cert refer to the agent, so the bucket's options
// have the prefix "s3-". The unprefixed names also work where they are free.
func (s *Options) S3Flags(fs *flag.FlagSet) {
	fs.StringVar(&s.Endpoint, "endpoint", "", "The `URL` of an S3 service other than Amazon's; https://{bucket}.HOST for the "+
		"virtual-hosted style. Default: AWS_ENDPOINT_URL.")
	fs.StringVar(&s.Region, "s3-region", "", "The bucket's `region`. Default: AWS_REGION, or else the service is asked.")
	fs.StringVar(&s.CACertFile, "s3-ca-cert", "", "The `file` with the certificate of the S3 service's private CA. Default: AWS_CA_BUNDLE.")
	for name, value := range map[string]*string{"s3-endpoint": &s.Endpoint, "region": &s.Region, "ca-cert": &s.CACertFile} {
		if fs.Lookup(name) == nil {
			fs.StringVar(value, name, "", base.Unlisted)
		}
	}
}

// S3 returns the S3 settings for a backup address, from the options and the AWS environment variables. They are empty if the
// address is a directory.
func (s *Options) S3(o *base.IO, address string) (backup.S3Options, error) {
	if !backup.IsS3(address) {
		if s.Endpoint != "" || s.Region != "" || s.CACertFile != "" {
			return backup.S3Options{}, model.Errorf(model.CodeInvalid, "an endpoint, a region and a CA are for a bucket, whose address begins with s3://")
		}
		return backup.S3Options{}, nil
	}
	options := backup.S3FromEnv()
	options.Endpoint = cmp.Or(s.Endpoint, options.Endpoint)
	options.Region = cmp.Or(s.Region, options.Region)
	if file := cmp.Or(s.CACertFile, os.Getenv("AWS_CA_BUNDLE")); file != "" {
		bundle, err := o.ReadText(file, maxBundleBytes)
		if err != nil {
			return options, err
		}
		options.CACert = bundle
	}
	return options, nil
}

// Key reads the backups' encryption key from the key file or the environment variable, or else prompts for it. Without a
// terminal it reads one line of standard input.
func (s *Options) Key(o *base.IO) (backup.Key, error) {
	var text []byte
	var err error
	from := s.KeyFile
	switch tty := base.Terminal(o.In); {
	case s.KeyFile != "":
		text, err = o.ReadFile(s.KeyFile, maxKeyBytes)
	case os.Getenv(KeyVariable) != "":
		text, from = []byte(os.Getenv(KeyVariable)), KeyVariable
	case tty != nil:
		fmt.Fprint(o.Err, "Key of the backups: ")
		text, err = term.ReadPassword(int(tty.Fd()))
		fmt.Fprintln(o.Err)
	case o.In != nil:
		text, err = readLine(o.In)
	}
	if err != nil {
		return backup.Key{}, err
	}
	if from == "" && len(strings.TrimSpace(string(text))) == 0 {
		return backup.Key{}, model.Errorf(model.CodeInvalid, "the key of the backups is needed: give it with -key-file or in %s", KeyVariable)
	}
	key, err := backup.ParseKey(string(text))
	if err != nil && from != "" && from != "-" {
		err = fmt.Errorf("%s: %w", from, err)
	}
	if err != nil {
		return key, model.Errorf(model.CodeInvalid, "%w", err)
	}
	return key, nil
}

// readLine reads no further than the end of the line, because the answer to a later question may follow.
func readLine(r io.Reader) ([]byte, error) {
	var line []byte
	var next [1]byte
	for len(line) < maxKeyBytes {
		_, err := io.ReadFull(r, next[:])
		if errors.Is(err, io.EOF) || err == nil && next[0] == '\n' {
			break
		}
		if err != nil {
			return nil, err
		}
		line = append(line, next[0])
	}
	return line, nil
}

// Opened is a backup destination that this machine has opened, with the settings used to open it.
type Opened struct {
	*backup.Site
	// Address is absolute.
	Address string
	S3      backup.S3Options
	Key     backup.Key
}

// Open opens the backups at an address, which may also be a relative path. It asks for the key only once it has seen
// that there are backups.
func (s *Options) Open(ctx context.Context, o *base.IO, address string) (_ *Opened, err error) {
	if !strings.Contains(address, "://") && address != "" {
		address, err = filepath.Abs(address)
		if err != nil {
			return nil, err
		}
	}
	opened := &Opened{Address: address}
	opened.S3, err = s.S3(o, address)
	if err != nil {
		return nil, err
	}
	store, err := backup.Open(address, opened.S3)
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%w", err)
	}
	if err := backup.Probe(ctx, store); err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	opened.Key, err = s.Key(o)
	if err != nil {
		return nil, err
	}
	opened.Site, err = backup.OpenSite(ctx, store, opened.Key)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	return opened, nil
}
