package catalog

import (
	"cmp"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

// loginTables are part of the service catalogue only while a route has a login. The signing keys are in state.TableConfig.
var loginTables = []state.Table{state.TableACLTokens, state.TableACLRoles, state.TableACLPolicies, state.TableACLMethods, state.TableNamespaces}

// logins returns the part of the present message that is for logins.
func (b *builder) logins() *msg.CatalogLogins {
	u := b.part()
	if u.Logins == nil {
		u.Logins = &msg.CatalogLogins{Members: map[string]string{}}
	}
	return u.Logins
}

// teammate adds the rights that a token has now.
func (b *builder) teammate(accessor string) {
	b.logins().Members[accessor] = identity.RightsDigest(b.snap, b.snap.ACLToken(accessor))
}

func (b *builder) allTeammates() {
	for row := range b.snap.ACLRows(acl.Tokens, state.Range{}) {
		b.teammate(row.Token.AccessorID)
	}
}

// loginChanges adds what changes of the state mean for logins.
func (b *builder) loginChanges(changes []state.Change) {
	all := false
	for i := range changes {
		switch c := &changes[i]; c.Table {
		case state.TableACLTokens:
			b.teammate(cmp.Or(state.Rows[acl.Token](c)).AccessorID)
		case state.TableACLRoles, state.TableACLPolicies, state.TableACLMethods:
			all = true
		case state.TableNamespaces: // the rules for a deleted namespace are suspended
			before, after := state.Rows[tenancy.Namespace](c)
			all = all || (before == nil || after == nil) && repos.OwnerOf(cmp.Or(before, after)) == ""
		case state.TableConfig:
			if _, isKey := cmp.Or(c.After, c.Before).(*model.SigningKey); isKey {
				b.logins().Keys = identity.PublicKeys(b.snap)
			}
		}
	}
	if all {
		b.allTeammates()
	}
}
