package fsm

import (
	"cmp"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/trash"
)

//msgp:ignore SecretVisitor

// Secret is a value that is sealed with a key of variables. It opens only for its Owner.
type Secret struct {
	Owner, KeyID string
	Data         []byte
}

// SealedTables are the tables whose rows SecretVisitor.Row knows.
var SealedTables = []state.Table{
	state.TableConfig, state.TableACLTokens, state.TableACLMethods, state.TableVariables, state.TableObjects, state.TableReleases, state.TableTrash,
	state.TableSources, state.TableCSIVolumes, state.TableReceivers, state.TableBackupConfig,
	state.TableCertificates, state.TableIngressAuthority, state.TableACMEAccounts, state.TableZones, state.TableIngressSettings,
}

// SecretVisitor returns a replacement for a secret, or nil. It may only replace those of a row that is not in the store.
type SecretVisitor func(Secret) *Secret

// Row visits the secrets of a row. This is the list of everything that is sealed with the key of variables.
func (visit SecretVisitor) Row(row any) {
	switch r := row.(type) {
	case *model.SealedVariable:
		visit.variable(r)
	case *model.SigningKey:
		if text := string(r.Private); visit.text("signing key "+r.KeyID, &text) {
			r.Private = []byte(text)
		}
	case *acl.Token:
		visit.text("token "+r.AccessorID, &r.SecretID)
	case *acl.AuthMethod:
		if r.Config != nil {
			visit.text("auth method "+r.Name, &r.Config.OIDCClientSecret)
		}
	case *kube.Object:
		if r != nil {
			visit.text(r.Key.String(), &r.Sealed)
		}
	case *apps.Record:
		visit.release(r)
	case *trash.Item:
		visit.variable(r.Variable)
		visit.Row(r.Object)
		if r.Source != nil {
			visit.Row(r.Source)
		}
	case *repos.Source:
		visit.text("repository "+r.Repository+" of "+r.Key(), &r.Sealed)
	case *model.CSIVolume:
		visit.text("volume "+r.Namespace+"/"+r.ID, &r.SealedSecrets)
	case *alert.Receiver:
		visit.text("receiver "+r.Name, &r.Sealed)
	case *backup.Config:
		visit.text("the backups", &r.Sealed)
	case *routing.Certificate:
		visit.text("certificate "+r.Host, &r.Key)
		visit.text("certificate "+r.Host, &r.Progress.OrderKey)
	case *routing.Authority:
		visit.text("the ingress's authority", &r.Key)
	case *routing.Zone:
		visit.text(r.SecretLabel(), &r.Secret)
	case *routing.Settings:
		if r.Binding != nil {
			visit.text(routing.BindingLabel, &r.Binding.Key)
		}
	case *routing.Account:
		visit.text("ACME account "+r.Directory, &r.Key)
	}
}

// SecretsOf returns the secrets of a row.
func SecretsOf(row any) (all []Secret) {
	SecretVisitor(func(s Secret) *Secret {
		all = append(all, s)
		return nil
	}).Row(row)
	return all
}

// text visits a secret of the form KEYID:CIPHERTEXT, and reports whether it was replaced.
func (visit SecretVisitor) text(owner string, text *string) bool {
	id, encoded, ok := strings.Cut(*text, ":")
	data, err := base64.RawStdEncoding.DecodeString(encoded)
	if !ok || err != nil || !visit.value(owner, &id, &data) {
		return false
	}
	*text = id + ":" + base64.RawStdEncoding.EncodeToString(data)
	return true
}

func (visit SecretVisitor) value(owner string, keyID *string, data *[]byte) bool {
	next := visit(Secret{Owner: owner, KeyID: *keyID, Data: *data})
	if next != nil {
		*keyID, *data = next.KeyID, next.Data
	}
	return next != nil
}

func (visit SecretVisitor) variable(v *model.SealedVariable) {
	if v == nil {
		return
	}
	owner, before := v.Namespace+"\x00"+v.Path, v.KeyID
	replaced := visit.value(owner, &v.KeyID, &v.Data)
	for i := range v.Previous {
		old := &v.Previous[i]
		if id := cmp.Or(old.KeyID, before); visit.value(owner, &id, &old.Data) || replaced {
			old.KeyID = unlessKey(id, v.KeyID)
		}
	}
}

// unlessKey returns the KeyID of a previous value, which is empty if it is that of the present one.
func unlessKey(id, present string) string {
	if id == present {
		return ""
	}
	return id
}

func (visit SecretVisitor) release(r *apps.Record) {
	work := cmp.Or(r.Work, &apps.Work{})
	for _, v := range slices.Concat(r.Variables, work.Pending) {
		visit.variable(v)
	}
	for _, prior := range work.Priors {
		visit.variable(prior.Variable)
	}
	for _, stage := range work.Stages {
		for i, c := range stage.Commands {
			put := new(PutVariable)
			if Kind(c.Kind) == KindOf(put) && decodeBody(put, c.Body) == nil && visit.value(put.Namespace+"\x00"+put.Path, &put.KeyID, &put.Data) {
				stage.Commands[i].Body, _ = put.MarshalMsg(nil) // encoding what was decoded cannot fail
			}
		}
	}
}

// Reseal replaces secrets by the same ones under another key, and skips those that were overwritten meanwhile. It keeps the
// rows' indexes, so no template restarts and no check-and-set fails. No value.
type Reseal struct {
	Table string
	Rows  []ResealedRow
}

// ResealedRow has secrets of the row with a key.
type ResealedRow struct {
	Key     string
	Secrets []Secret
}

func (c *Reseal) apply(x *tx) (result, error) {
	rows := x.RowsOf(state.Table(c.Table))
	for _, r := range c.Rows {
		now := rows[r.Key]
		if len(SecretsOf(now)) == 0 {
			continue
		}
		next := blank(now)
		encoded, err := now.(msgp.Marshaler).MarshalMsg(nil)
		if err == nil {
			_, err = next.(msgp.Unmarshaler).UnmarshalMsg(encoded)
		}
		if err != nil {
			return nil, model.Errorf(model.CodeInternal, "%s %s cannot be copied: %w", c.Table, r.Key, err)
		}
		SecretVisitor(r.replacement).Row(next)
		x.Put(next)
		rows[r.Key] = next
	}
	return nil, nil
}

func (r ResealedRow) replacement(old Secret) *Secret {
	for i, s := range r.Secrets {
		if s.Owner == old.Owner && model.SameSecret(s.Data, old.Data) {
			return &r.Secrets[i]
		}
	}
	return nil
}
