package fsm_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/trash"
)

// sealedFields returns, for each sealed field of the model, a row that has its only secret under the key "old" there.
func sealedFields() map[string]any {
	const text = "old:eA"
	data := []byte("x")
	v := &model.SealedVariable{KeyID: "old", Data: data}
	steps, _ := fsm.Steps([]fsm.Body{&fsm.PutVariable{KeyID: "old", Data: data}})
	stages := []apps.Stage{{Commands: []apps.Command{apps.Command(steps[0])}}}
	return map[string]any{
		"model.SealedVariable.Data":       v,
		"model.SealedVariable.Previous":   &model.SealedVariable{KeyID: "new", Previous: []model.SealedValue{{KeyID: "old", Data: data}}},
		"model.SigningKey.Private":        &model.SigningKey{Private: []byte(text)},
		"model.CSIVolume.SealedSecrets":   &model.CSIVolume{SealedSecrets: text},
		"acl.Token.SecretID":              &acl.Token{SecretID: text},
		"acl.AuthConfig.OIDCClientSecret": &acl.AuthMethod{Config: &acl.AuthConfig{OIDCClientSecret: text}},
		"alert.Receiver.Sealed":           &alert.Receiver{Sealed: text},
		"apps.Record.Variables":           &apps.Record{Bytes: 1, Variables: []*model.SealedVariable{v}},
		"apps.Work.Pending":               &apps.Record{Bytes: 1, Work: &apps.Work{Pending: []*model.SealedVariable{v}}},
		"apps.Prior.Variable":             &apps.Record{Bytes: 1, Work: &apps.Work{Priors: []apps.Prior{{Variable: v}}}},
		"apps.Command.Body":               &apps.Record{Bytes: 1, Work: &apps.Work{Stages: stages}},
		"backup.Config.Sealed":            &backup.Config{Sealed: text},
		"kube.Object.Sealed":              &kube.Object{Sealed: text},
		"repos.Source.Sealed":             &repos.Source{Sealed: text},
		"routing.Account.Key":             &routing.Account{Key: text},
		"routing.Authority.Key":           &routing.Authority{Key: text},
		"routing.Certificate.Key":         &routing.Certificate{Key: text},
		"routing.Progress.OrderKey":       &routing.Certificate{Progress: routing.Progress{OrderKey: text}},
		"routing.Zone.Secret":             &routing.Zone{Secret: text},
		"routing.Binding.Key":             &routing.Settings{Binding: &routing.Binding{Key: text}},
		"trash.Item.Variable":             &trash.Item{Variable: v},
		"trash.Item.Object":               &trash.Item{Object: &kube.Object{Sealed: text}},
	}
}

// A field counts as sealed if its name, its type or its comment says so.
func TestAllSealedFieldsAreListed(t *testing.T) {
	plain := []string{"alert.Receiver.URL", "model.CSIVolume.Secrets", "model.Setting.Secret", "routing.Progress.OrderURL"} // they speak of another field
	plain = append(plain, "repos.ForkAccess.Secrets")                                                                       // only names
	// These are the texts of users' files, which must stay as they are. The former keys open them.
	plain = append(plain, "kinds.Record.Sealed", "kinds.Record.File", "kinds.Record.Texts", "kinds.Source.Sealed", "kinds.File.Secrets")
	says, listed := regexp.MustCompile(`(?i)sealed|\bencrypted`), sealedFields()
	top, _ := filepath.Glob("../model/*.go")
	below, _ := filepath.Glob("../model/*/*.go")
	for _, path := range slices.DeleteFunc(append(top, below...), regexp.MustCompile(`_(gen|test)\.go$`).MatchString) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			spec, ok := node.(*ast.TypeSpec)
			if !ok {
				continue
			}
			for node := range ast.Preorder(spec) {
				if f, ok := node.(*ast.Field); ok && len(f.Names) > 0 {
					name := strings.Join([]string{file.Name.Name, spec.Name.Name, f.Names[0].Name}, ".")
					words := f.Names[0].Name + types.ExprString(f.Type) + f.Doc.Text() + f.Comment.Text()
					if says.MatchString(words) && listed[name] == nil && !slices.Contains(plain, name) {
						t.Errorf("%s is sealed, want it in SecretVisitor.Row and sealedFields", name)
					}
				}
			}
		}
	}
}

func TestResealReachesEveryField(t *testing.T) {
	old := func(row any) []fsm.Secret {
		return slices.DeleteFunc(fsm.SecretsOf(row), func(s fsm.Secret) bool { return s.KeyID != "old" })
	}
	for name, row := range sealedFields() {
		m := newMachine(t)
		m.must(&fsm.FeatureLevel{Level: feature.Newest})
		x := m.Store().Begin(m.snap().Index())
		x.Put(row)
		c := x.Changes()[0]
		x.Publish()
		secrets := old(row)
		if len(secrets) != 1 || !slices.Contains(fsm.SealedTables, c.Table) {
			t.Fatalf("%s: got %d secrets in %s, want one in a sealed table", name, len(secrets), c.Table)
		}
		for _, data := range []string{"overwritten", "x"} {
			secrets[0].KeyID, secrets[0].Data = "new", []byte(data)
			m.must(&fsm.Reseal{Table: string(c.Table), Rows: []fsm.ResealedRow{{Key: c.Key, Secrets: secrets}}})
			if left := old(m.snap().RowsOf(c.Table)[c.Key]); len(left) == 0 != (data == "x") || len(old(row)) != 1 {
				t.Errorf("%s: got %v after resealing %q, want only the same value replaced, and in a copy", name, left, data)
			}
		}
	}
}
