package base

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// NoContext is the context name that means: use no saved context.
const NoContext = "default"

const contextsFile = "contexts.json"

// A Context is a cluster's address, with the settings and the token for that address alone.
type Context struct {
	Address                                   string
	Namespace, Region                         string `json:",omitempty"`
	CACert, ClientCert, ClientKey, ServerName string `json:",omitempty"`
	Token                                     string `json:",omitempty"`
	Others                                    Others `json:",omitzero"`
	// SSH, if set, lists the machines through which the API is reached: commands talk to the agent of the first that answers.
	SSH []string `json:",omitempty"`
	// Unfinished marks a context whose cluster steppe init is still founding. It has the operator's token, and no authority yet.
	Unfinished bool `json:",omitempty"`
}

// CheckFinished returns an error if the context cannot be used yet.
func (c Context) CheckFinished() error {
	if !c.Unfinished {
		return nil
	}
	return fmt.Errorf("the cluster of this context is not finished: run steppe init %s again, with its other machines", strings.Join(c.SSH, " "))
}

// IsAt reports whether address is that of the context.
func (c Context) IsAt(address string) bool {
	return c.Address != "" && addressKey(c.Address) == addressKey(address)
}

// Contexts are a user's contexts.
type Contexts struct {
	Current string `json:",omitempty"`
	Named   map[string]Context
}

// Get returns the named context. For the name NoContext it returns an empty context.
func (all *Contexts) Get(name string) (Context, error) {
	c, ok := all.Named[name]
	if !ok && name != NoContext {
		return c, model.Errorf(model.CodeNotFound, "no context %q: see steppe context list", name)
	}
	return c, nil
}

// InUse returns the name of the context that commands use unless they are told otherwise.
func (all *Contexts) InUse() string {
	return cmp.Or(os.Getenv("STEPPE_CONTEXT"), all.Current, NoContext)
}

// ReadContexts returns the user's contexts. There are none if the home directory is missing or somebody else's.
func ReadContexts() (*Contexts, error) {
	all := &Contexts{Named: map[string]Context{}}
	dir, err := UserDir()
	path := filepath.Join(dir, contextsFile)
	if _, missing := os.Stat(path); err != nil || missing != nil {
		return all, nil
	}
	text, err := os.ReadFile(path)
	if err == nil && (json.Unmarshal(text, all) != nil || all.Named == nil) {
		err = fmt.Errorf("%s is damaged: repair or remove it", path)
	}
	return all, err
}

// ChangeContexts modifies the user's saved contexts, and returns the path of the file that stores them.
func ChangeContexts(change func(*Contexts) error) (path string, err error) {
	dir, err := UserDir()
	if err != nil {
		return "", err
	}
	return AlsoForSudoCaller(filepath.Join(dir, contextsFile), "", true, func(path string) error {
		return rewrite(path, func() (any, error) {
			all, err := ReadContexts()
			if err != nil {
				return nil, err
			}
			return all, change(all)
		})
	})
}

// WarnOfEnvironment names the variables that override the current context.
func (o *IO) WarnOfEnvironment() {
	for _, name := range []string{"STEPPE_CONTEXT", "STEPPE_ADDR", "NOMAD_ADDR", "STEPPE_TOKEN", "NOMAD_TOKEN"} {
		if os.Getenv(name) != "" {
			o.Say("Warning: %s is set, and overrides what steppe context use has chosen.", name)
		}
	}
}

// useContext fills in, from the selected CLI context, the settings that neither options nor the environment have set. The
// context is ignored if the command connects to a different address than the context's.
func (o *IO) useContext(fs *flag.FlagSet) error {
	cfg := &o.client
	named := cmp.Or(o.ContextName, os.Getenv("STEPPE_CONTEXT"))
	o.ContextName = ""
	all, err := ReadContexts()
	name := cmp.Or(named, all.InUse())
	c, missing := all.Get(name)
	err = cmp.Or(err, missing)
	elsewhere := cfg.Address != "" && !c.IsAt(cfg.Address)
	switch {
	case named == NoContext, named == "" && elsewhere:
		return nil
	case err != nil || name == NoContext:
		return err
	case elsewhere && Given(fs, "context") && !Given(fs, "address"):
		forgetEnvironment(fs)
	case elsewhere:
		o.Say("Warning: context %s is not used, because -address, STEPPE_ADDR or NOMAD_ADDR names another address.", Clean(name))
		return nil
	}
	if err := c.CheckFinished(); err != nil {
		return err
	}
	if len(c.SSH) > 0 {
		o.useTunnel(fs, c.SSH)
	}
	o.ContextName = name
	cfg.Address = c.Address
	cfg.Namespace = cmp.Or(cfg.Namespace, c.Namespace)
	cfg.Region = cmp.Or(cfg.Region, c.Region)
	cfg.TLS.ServerName = cmp.Or(cfg.TLS.ServerName, c.ServerName)
	if cfg.TLS.CACert == "" && cfg.TLS.CAPath == "" {
		cfg.TLS.CACert = c.CACert
	}
	if cfg.TLS.ClientCert == "" {
		cfg.TLS.ClientCert, cfg.TLS.ClientKey = c.ClientCert, c.ClientKey
	}
	return nil
}

// forgetEnvironment clears the connection settings that came from the environment rather than from options, because they
// describe another cluster.
func forgetEnvironment(fs *flag.FlagSet) {
	for name := range shared {
		switch f := fs.Lookup(name); {
		case Given(fs, name):
		case isBool(f):
			_ = f.Value.Set("false") // neither this Set nor the one below can fail
		default:
			_ = f.Value.Set("")
		}
	}
}

// contextToken returns the token of the command's context, if that is for this address.
func (o *IO) contextToken(address string) string {
	if o.ContextName == "" {
		return ""
	}
	all, _ := ReadContexts() // error ignored: useContext has already reported a damaged file
	if c := all.Named[o.ContextName]; c.reaches(address) {
		return c.Token
	}
	return ""
}

// Login returns the token that SaveLogin would replace.
func (o *IO) Login() string {
	address := o.Client.Config().Address
	if o.ContextName != "" {
		return o.contextToken(address)
	}
	return saved().Tokens[addressKey(address)]
}

// SaveLogin saves a token in the CLI context that the command uses or, without a context, under the agent's address. It returns
// the path of the file. An empty token deletes the saved one.
func (o *IO) SaveLogin(token string) (path string, err error) {
	address := o.Client.Config().Address
	if o.ContextName == "" {
		return SaveToken(address, token)
	}
	return ChangeContexts(func(all *Contexts) error {
		c := all.Named[o.ContextName]
		if !c.reaches(address) {
			return fmt.Errorf("context %s has changed meanwhile: run the command again", o.ContextName)
		}
		c.Token = token
		all.Named[o.ContextName] = c
		return nil
	})
}
