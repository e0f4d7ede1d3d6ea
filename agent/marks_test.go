package agent

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model/acl"
)

func TestMakingASecretPlainNeedsTheRightToReadIt(t *testing.T) {
	const settings, reveal = `PUT /v1/app/shop/settings`, `{"MarkPlain":["KEY"]}`
	f := startFront(t)
	f.perform(rootSecret, `PUT /v1/jobs {`+idleApp("first")+`}`, settings+` {"Secrets":{"KEY":"open sesame"}}`)
	agent := f.token("agent", acl.AgentPolicy("default")).SecretID
	writer := f.token("writer", strings.Replace(acl.AgentPolicy("default"), `, "undoable-only"`, ``, 1)).SecretID
	says(t, f.want(403, agent, settings, reveal), "revealing the secret KEY")
	says(t, f.want(403, f.token("mighty", everyRight).SecretID, settings, reveal), "revealing the secret KEY")
	says(t, f.want(403, writer, settings, reveal), "variables:read")

	f.perform(agent, settings+` {"MarkSecret":["MODE"]}`)
	f.perform(rootSecret, settings+" "+reveal)
	says(t, f.want(200, agent, `GET /v1/app/shop`, ""), "open sesame")
}

func TestAValueThatWasMarkedLaterStaysHidden(t *testing.T) {
	const settings = `PUT /v1/app/shop/settings `
	f := startFront(t)
	template := `"Templates":[{"DestPath":"local/env","Envvars":true,"EmbeddedTmpl":"A=b"}],"Env"`
	f.perform(rootSecret, `PUT /v1/jobs {`+strings.Replace(idleApp("first"), `"Env"`, template, 1)+`}`,
		settings+`{"Env":{"PARTNER":"sesame"}}`, settings+`{"MarkSecret":["PARTNER"]}`)
	agent := f.token("agent", acl.AgentPolicy("default")).SecretID
	says(t, f.want(200, rootSecret, "GET /v1/job/shop/versions", ""), `PARTNER=\"sesame\"`)
	if versions := f.want(200, agent, "GET /v1/job/shop/versions?diffs=true", ""); strings.Contains(versions, "sesame") {
		t.Errorf("the value is in %s", versions)
	}
	says(t, f.want(403, agent, "PUT /v1/app/shop/rollback", `{"To":2}`), "revealing the secret PARTNER")
}
