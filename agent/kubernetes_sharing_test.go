package agent

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/steppe-project/steppe/agent/answers"
	"github.com/steppe-project/steppe/agent/kubeapi"
	"github.com/steppe-project/steppe/agent/rpc"
)

const goneOwner = `"ownerReferences":[{"apiVersion":"v1","kind":"ConfigMap","name":"gone","uid":"1"}]`

// awaitCollector returns when the collector has made a whole pass over the present objects.
func (f front) awaitCollector() {
	for range 2 {
		f.do(201, "POST "+inDefault+"configmaps", kubeObject("v1", "ConfigMap", `"name":"orphan",`+goneOwner, ""))
		f.awaitGone(inDefault + "configmaps/orphan")
	}
}

func TestCollectorGivesNoVolume(t *testing.T) {
	f := startFront(t)
	const claim = inDefault + "persistentvolumeclaims/payroll"
	f.do(201, "POST /api/v1/persistentvolumes", kubeObject("v1", "PersistentVolume", `"name":"share"`,
		`,"spec":{"accessModes":["ReadWriteMany"],"capacity":{"storage":"1Gi"},"nfs":{"server":"nfs.test","path":"/export"}}`))
	f.do(201, "POST "+inDefault+"persistentvolumeclaims", kubeObject("v1", "PersistentVolumeClaim", `"name":"payroll"`,
		`,"spec":{"accessModes":["ReadWriteMany"],"volumeName":"share","resources":{"requests":{"storage":"1Gi"}}}`))
	f.do(201, "POST "+deploymentsPath, deployment("web", `,"volumeMounts":[{"name":"data","mountPath":"/data"}]`,
		`,"volumes":[{"name":"data","persistentVolumeClaim":{"claimName":"payroll"}}]`))
	team := f.as("team", `namespace "default" { policy = "write" }`)
	keepsShare := func(after string) {
		f.awaitCollector()
		if v := f.job("web").TaskGroups[0].VolumeRequests()[0]; !v.IsCSI() {
			t.Fatalf("after %s the job has the volume %+v, want the share", after, v)
		}
	}
	team.do(200, "MERGE "+claim, `{"metadata":{`+goneOwner+`}}`)
	keepsShare("the claim's owner is gone")
	team.do(200, "DELETE "+claim+"?propagationPolicy=Foreground", "")
	keepsShare("a deletion in the foreground")
	f.do(200, "DELETE /api/v1/persistentvolumes/share", "")
	keepsShare("an administrator has deleted the PersistentVolume")
	team.do(200, "DELETE "+deploymentsPath+"/web", "")
	f.awaitGone(claim)
}

func TestCollectorDeletesOnlyWhatItsUserCould(t *testing.T) {
	f := startFront(t)
	const rules = "namespace \"default\" {\n variables {\n path \"*\" { capabilities = [%s] }\n }\n}"
	f.do(201, "POST "+deploymentsPath, deployment("web", "", ""))
	settings := kubeObject("v1", "ConfigMap", `"name":"settings"`, "")
	f.do(201, "POST "+inDefault+"configmaps", settings)
	writer := f.as("writer", fmt.Sprintf(rules, `"read", "write"`))
	f.mentions(writer.do(403, "MERGE "+inDefault+"configmaps/settings", `{"metadata":{`+goneOwner+`}}`).text(), "ownerReferences")

	owner := f.as("owner", fmt.Sprintf(rules, `"read", "write", "destroy"`))
	owner.do(200, "PUT /v1/objects", fmt.Sprintf(`{"Put":[{"Kind":"ConfigMap","Name":"settings","Job":"web","Manifest":%q}]}`, settings))
	owner.do(200, "DELETE "+inDefault+"configmaps/settings?propagationPolicy=Foreground", "")
	f.awaitGone(inDefault + "configmaps/settings")
	if f.job("web") == nil {
		t.Error("a token without a right to jobs has had one purged")
	}
}

// stalledReader takes no byte of an answer until its context ends.
type stalledReader struct {
	*httptest.ResponseRecorder
	ctx     context.Context
	stalled *atomic.Int32
}

func (r stalledReader) Write([]byte) (int, error) {
	r.stalled.Add(1)
	<-r.ctx.Done()
	return 0, r.ctx.Err()
}

func TestStalledWatchesHoldFewObjects(t *testing.T) {
	f := startFront(t)
	const inOther, share = "/api/v1/namespaces/other/", 8
	f.srv.front.(*kubeapi.Front).Memory = answers.NewBudget(2 * share * 100 << 10)
	f.do(201, "POST /api/v1/namespaces", kubeObject("v1", "Namespace", `"name":"other"`, ""))
	for _, in := range []string{inDefault, inOther} {
		f.do(201, "POST "+in+"configmaps", kubeObject("v1", "ConfigMap", `"name":"large"`, `,"data":{"a":"`+strings.Repeat("x", 100<<10)+`"}`))
	}
	ctx, leave := context.WithCancel(rpc.WithCredential(t.Context(), rpc.Credential{Secret: f.secret}))
	var stalled atomic.Int32
	var watches sync.WaitGroup
	for range 3 * share {
		r := httptest.NewRequestWithContext(ctx, http.MethodGet, inDefault+"configmaps?fieldSelector=metadata.name=large&watch=1", nil)
		watches.Go(func() { f.srv.front.ServeHTTP(stalledReader{httptest.NewRecorder(), ctx, &stalled}, r) })
	}
	f.until("the watches have stalled", func() bool { return stalled.Load() >= share })
	f.expect(f.watch(inOther+"configmaps?fieldSelector=metadata.name=large&watch=True")(), "type", "ADDED") // as Python spells it
	f.expect(f.do(200, "GET "+inDefault+"configmaps?fieldSelector=metadata.name=large&watch=False", ""), "items.*.metadata.name", "large")
	if got := stalled.Load(); got != share {
		t.Errorf("%d watches hold a large object, want %d", got, share)
	}
	leave()
	watches.Wait()
	f.expect(f.watch(inDefault+"configmaps?fieldSelector=metadata.name=large&watch=1")(), "type", "ADDED")
}
