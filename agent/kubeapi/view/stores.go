package view

import (
	"cmp"
	"encoding/base64"
	"fmt"

	corev1 "k8s.io/api/core/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// storeSource describes how to read ConfigMaps or Secrets from the state.
func storeSource(kind string) source {
	add := func(names *nameSet, v *model.SealedVariable) {
		if key, ok := kube.KeyOfVariable(v.Namespace, v.Path); ok && key.Kind == kind {
			names.add(key.Namespace, key.Name)
		}
	}
	return source{
		tables: []state.Table{state.TableVariables},
		get:    (*Reader).store,
		derived: func(r *Reader, q Query, names *nameSet) {
			for v := range r.snap.Variables(state.Range{Namespace: q.Namespace, Prefix: kube.Key{Kind: kind}.VariablePath()}) {
				add(names, v)
			}
		},
		touched: func(e *entry, names *nameSet) {
			for v := range changed[model.SealedVariable](e, state.TableVariables) {
				add(names, v)
			}
		},
	}
}

// store returns a ConfigMap or Secret. It fails if the values cannot be decrypted, because a client that saw an empty object
// might write it back and erase them.
func (r *Reader) store(res *kinds.Resource, name Name) (kinds.Object, error) {
	key := res.Key(name.Namespace, name.Name)
	row, sealed := r.snap.Object(key), r.snap.Variable(name.Namespace, key.VariablePath())
	var o kinds.Object
	switch _, named := kube.KeyOfVariable(name.Namespace, key.VariablePath()); {
	case row != nil:
		o = show(res, row)
	case sealed != nil && named:
		o = made(res, name, uidOf(key, sealed.CreateIndex), sealed.CreateTime, sealed.ModifyIndex)
	default:
		return nil, nil
	}
	var items map[string]string
	if sealed != nil {
		v, err := r.cfg.Open(sealed)
		if err != nil {
			return nil, fmt.Errorf("decrypting the values of the %s %q: %w", res.Kind, name.Name, err)
		}
		items = v.Items
		dependsOn(o, sealed.ModifyIndex)
	}
	if row != nil && row.Sealed != "" {
		text, err := r.cfg.OpenText(key.String(), row.Sealed)
		if err != nil {
			return nil, fmt.Errorf("decrypting an annotation of the %s %q: %w", res.Kind, name.Name, err)
		}
		annotate(o, corev1.LastAppliedConfigAnnotation, text)
	}
	SetValues(o, items, row)
	return o, nil
}

// SetValues gives a ConfigMap or Secret the items of its variable. row may be nil.
func SetValues(o kinds.Object, items map[string]string, row *kube.Object) {
	binary := row.BinaryKeys()
	var texts map[string]string
	var blobs map[string][]byte
	secret, isSecret := o.(*corev1.Secret)
	for key, text := range items {
		if binary[key] {
			// The value may be plain text instead of base64, if steppe var put has overwritten it.
			if data, err := base64.StdEncoding.DecodeString(text); err == nil {
				seq.Put(&blobs, key, data)
				continue
			}
		}
		if isSecret {
			seq.Put(&blobs, key, []byte(text))
		} else {
			seq.Put(&texts, key, text)
		}
	}
	if isSecret {
		secret.Data, secret.StringData = blobs, nil
		secret.Type = cmp.Or(secret.Type, corev1.SecretTypeOpaque)
		return
	}
	config := o.(*corev1.ConfigMap)
	config.Data, config.BinaryData = texts, blobs
}
