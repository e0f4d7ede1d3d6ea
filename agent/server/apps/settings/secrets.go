package settings

import (
	"context"
	"maps"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// storeSecretsOf adds the changed secrets of a job to the write, and reports whether there are any.
func (d *draft) storeSecretsOf(ctx context.Context, job *model.Job) (changed bool, err error) {
	before := len(d.write.Variables)
	for _, u := range apps.Units(job) {
		for _, databases := range []bool{false, true} {
			if err := d.storeSecrets(ctx, u, databases); err != nil {
				return false, err
			}
		}
	}
	return len(d.write.Variables) > before, nil
}

// readSecret returns the value that a secret has in the draft, if the caller may read it.
func (d *draft) readSecret(ctx context.Context, u apps.Unit, s *model.Setting) (string, error) {
	path := u.SecretsPath(s.Database != "")
	if err := secrets.Authorize(ctx, d.namespace, path, acl.Read); err != nil {
		return "", model.Errorf(model.CodeOf(err), "%w, for the secret %s", err, s.Name)
	}
	if value, changed := d.values[path][s.Name]; changed {
		return value, nil
	}
	return d.storedSecret(ctx, u, s)
}

// storedSecret decrypts a secret, whoever asks. The service may be in another namespace.
func (d *draft) storedSecret(ctx context.Context, u apps.Unit, s *model.Setting) (string, error) {
	path := u.SecretsPath(s.Database != "")
	sealed := d.snap.Variable(u.Job.Namespace, path)
	if sealed != nil && d.opened[sealed] == nil {
		v, err := d.Secrets.Open(ctx, sealed)
		if err != nil {
			return "", err
		}
		d.opened[sealed] = v.Items
	}
	if value, stored := d.opened[sealed][s.Name]; stored {
		return value, nil
	}
	return "", conflict("the value of the secret %s is gone: set it again, or bring it back with steppe undo %s",
		s.Name, hint.InNamespace(u.Job.Namespace, "var "+path))
}

// secretsOf marks one of a service's variables for writing, and returns its new items.
func (d *draft) secretsOf(u apps.Unit, databases bool) map[string]string {
	path := u.SecretsPath(databases)
	if d.values[path] == nil {
		d.values[path] = map[string]string{}
	}
	return d.values[path]
}

// storeSecrets writes one of a service's two variables, with the items that its settings still name.
func (d *draft) storeSecrets(ctx context.Context, u apps.Unit, databases bool) error {
	path := u.SecretsPath(databases)
	values, touched := d.values[path]
	if !touched {
		return nil
	}
	// Check first, or the answer would tell whether a guessed value is the present one.
	if err := canHaveSecrets(ctx, u, path); err != nil {
		return err
	}
	now, err := d.variable(ctx, path)
	if err != nil {
		return err
	}
	items := map[string]string{}
	maps.Copy(items, now.Items)
	maps.Copy(items, values)
	maps.DeleteFunc(items, func(name, _ string) bool {
		s := u.Setting(apps.KindEnv, name)
		return s == nil || !s.Secret || (s.Database != "") != databases
	})
	if !maps.Equal(items, now.Items) {
		d.store(now, items)
	}
	return nil
}

// canHaveSecrets returns why the caller cannot write the variable at path for a service, or nil.
func canHaveSecrets(ctx context.Context, u apps.Unit, path string) error {
	if err := secrets.Authorize(ctx, u.Job.Namespace, path, acl.Write); err != nil {
		return err
	}
	if strings.Contains(u.Job.ID, "/") || model.ValidateVariablePath(path) != nil {
		return invalid("job %q cannot have secrets: its name may have up to 97 letters, digits and - _ .", u.Job.ID)
	}
	return nil
}

// variable decrypts a variable, whoever asks. One that does not exist is empty.
func (d *draft) variable(ctx context.Context, path string) (*model.Variable, error) {
	if sealed := d.snap.Variable(d.namespace, path); sealed != nil {
		return d.Secrets.Open(ctx, sealed)
	}
	return &model.Variable{Path: path}, nil
}

func (d *draft) store(v *model.Variable, items map[string]string) {
	d.write.Variables = append(d.write.Variables,
		msg.VariableRequest{WriteOptions: msg.WriteOptions{Namespace: d.namespace}, Path: v.Path, Items: items, CAS: &v.ModifyIndex})
}
