package access

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/acl"
)

func methodCommands() []*base.Command {
	return noun[acl.AuthMethod]{
		name: acl.AuthMethods, key: "NAME", sample: "sso", rows: api.ACL.AuthMethods, options: methodOptions, remove: api.ACL.DeleteAuthMethod,
		about:   "An auth method lets the users of an OIDC or JWT identity provider log in. Deleting it also deletes its binding rules.",
		columns: []string{"Name", "Type", "Default"},
		fields: func(m *acl.AuthMethod) []string {
			return []string{
				"Name", m.Name, "Type", m.Type, "Locality", m.TokenLocality, "Max Token TTL", m.MaxTokenTTL.String(),
				"Token Name Format", m.TokenNameFormat, "Default", base.YesNo(m.Default),
			}
		},
		more: func(o *base.IO, m *acl.AuthMethod) error {
			o.Title("Config")
			return o.PrintJSON(m.Config)
		},
	}.editable("-name sso -type OIDC -max-token-ttl 8h -default -config @sso.json", "-max-token-ttl 1h")
}

func methodOptions(e *editor[acl.AuthMethod]) {
	if e.create {
		e.text("name", "The method's `name`.", func(m *acl.AuthMethod) *string { return &m.Name })
	}
	e.text("type", "The `type`: OIDC or JWT.", func(m *acl.AuthMethod) *string { return &m.Type })
	e.text("token-locality", "The `locality` of its tokens: local or global. A federation allows only local.",
		func(m *acl.AuthMethod) *string { return &m.TokenLocality })
	e.text("token-name-format", "The `name` of its tokens, with ${auth_method_name}, ${auth_method_type} and ${value.NAME}.",
		func(m *acl.AuthMethod) *string { return &m.TokenNameFormat })
	ttl := e.fs.Duration("max-token-ttl", 0, "Its tokens expire after this `duration`.")
	e.on("max-token-ttl", func(m *acl.AuthMethod) { m.MaxTokenTTL = acl.Duration(*ttl) })
	usual := e.fs.Bool("default", false, "Use it when steppe login names no method.")
	e.on("default", func(m *acl.AuthMethod) { m.Default = *usual })
	config := e.fs.String("config", "", "The configuration as `JSON`, @FILE, or - for standard input.")
	e.then(func(_ context.Context, o *base.IO, m *acl.AuthMethod) (err error) {
		if e.create && (m.Name == "" || m.Type == "" || *ttl == 0 || *config == "") {
			return errors.New("a new auth method needs -name, -type, -max-token-ttl and -config")
		}
		if *config != "" {
			m.Config, err = readConfig(o, *config)
		}
		return err
	})
}

// readOption resolves an option's value, which is literal text, @FILE for a file's content, or - for standard input.
func readOption(o *base.IO, value string) (string, error) {
	if path, ok := strings.CutPrefix(value, "@"); ok || value == "-" {
		return readText(o, path)
	}
	return value, nil
}

func readConfig(o *base.IO, option string) (*acl.AuthConfig, error) {
	text, err := readOption(o, option)
	if err != nil {
		return nil, err
	}
	var c struct {
		acl.AuthConfig
		OIDCClientAssertion any
	}
	if bad, ok := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(text), new(any))); ok {
		return nil, fmt.Errorf("-config takes JSON or @FILE: line %d: %w", 1+strings.Count(text[:bad.Offset], "\n"), bad)
	}
	dec := json.NewDecoder(strings.NewReader(text))
	dec.DisallowUnknownFields() // a misspelled Bound* field would silently restrict nothing
	if err := dec.Decode(&c); err != nil {
		return nil, fmt.Errorf("-config: %w", err)
	}
	if c.OIDCClientAssertion != nil {
		return nil, errors.New("-config: OIDCClientAssertion is not supported by this version: use OIDCClientSecret")
	}
	return &c.AuthConfig, nil
}

func bindingCommands() []*base.Command {
	return noun[acl.BindingRule]{
		name: acl.BindingRules, key: "ID", sample: sampleID, rows: api.ACL.BindingRules, options: bindingOptions,
		about:   "A binding rule gives rights to users of an auth method when they log in.",
		columns: []string{"ID", "Auth Method", "Selector", "Bind Type", "Bind Name", "Description"},
		fields: func(b *acl.BindingRule) []string {
			return []string{
				"ID", b.ID, "Description", base.Dash(b.Description), "Auth Method", b.AuthMethod,
				"Selector", base.Dash(b.Selector), "Bind Type", b.BindType, "Bind Name", base.Dash(b.BindName),
			}
		},
		blank: func(b *acl.BindingRule) acl.BindingRule { return acl.BindingRule{ID: b.ID, AuthMethod: b.AuthMethod} },
	}.editable("-auth-method sso -selector 'dev in list.groups' -bind-type role -bind-name developers", "-bind-name readers")
}

func bindingOptions(e *editor[acl.BindingRule]) {
	if e.create {
		e.text("auth-method", "The `name` of the auth method.", func(b *acl.BindingRule) *string { return &b.AuthMethod })
	}
	e.text("description", "A descriptive `text`.", func(b *acl.BindingRule) *string { return &b.Description })
	e.text("selector", "An `expression` on value.NAME and list.NAME. Without one, every user matches.", func(b *acl.BindingRule) *string { return &b.Selector })
	e.text("bind-type", "The `type` of what users get: role, policy or management.", func(b *acl.BindingRule) *string { return &b.BindType })
	// Clear the name. The servers then keep the old one, except for a management rule, which has none.
	e.on("bind-type", func(b *acl.BindingRule) { b.BindName = "" })
	e.text("bind-name", "The `name` of the role or policy, with ${value.NAME}.", func(b *acl.BindingRule) *string { return &b.BindName })
	e.then(func(_ context.Context, o *base.IO, b *acl.BindingRule) error {
		if b.Selector == "" {
			o.Say("Warning: without -selector, the rule is for every user of the issuer")
		}
		return nil
	})
}
