package objects

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/hex"
	"maps"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

type items = map[string]string

// released returns the records that version 0.1 writes, in its order.
func released() []*msg.VariableRequest {
	const meta = `"metadata":{"annotations":null,"labels":null,"name":"NAME","namespace":""}`
	const pods = `"spec":{"replicas":"2","template":{"spec":{"containers":[{"image":"nginx","name":"c"}]}}}`
	record := func(kind, name, rest string, more items) *msg.VariableRequest {
		more["manifest"] = strings.ReplaceAll(`{"kind":"`+kind+`",`+rest+"}", "NAME", name)
		return &msg.VariableRequest{Path: kube.Records + kind + "/" + name, Items: more}
	}
	return []*msg.VariableRequest{
		record("Secret", "db", `"data":{"password":""},"metadata":{"name":"NAME"}`, items{}),
		record("Deployment", "web", meta+","+pods, items{"job": "web", "image_ports": `{"nginx":[80]}`}),
		record("Service", "b", meta+`,"spec":{"ports":[{"port":"80"}]}`, items{}),
		record("Service", "a", meta+`,"spec":{"ports":[{"port":"80"}]}`, items{}),
		record("Deployment", "purged", meta+","+pods, items{"job": "purged"}),
	}
}

// storeRecord stores a record as version 0.1 did.
func (w *world) storeRecord(r *msg.VariableRequest) {
	w.t.Helper()
	key, err := msg.VariableKeyExport.Call(w.ctx, w.call, &msg.VariableKeyRequest{})
	must(w.t)(key, err)
	raw, err := hex.DecodeString(key.Key[len(key.Key)-64:])
	must(w.t)(raw, err)
	block, err := aes.NewCipher(raw)
	must(w.t)(block, err)
	aead, err := cipher.NewGCMWithRandomNonce(block)
	must(w.t)(aead, err)
	plain, err := (&model.Variable{Items: r.Items}).MarshalMsg(nil)
	must(w.t)(plain, err)
	w.Must(&fsm.PutVariable{Namespace: "default", Path: r.Path, KeyID: key.ID, Data: aead.Seal(nil, nil, plain, []byte("default\x00"+r.Path))})
}

func TestMigration(t *testing.T) {
	w := newWorld(t)
	must(t)(msg.JobRegister.Call(w.ctx, w.call, new(job("web"))))
	damaged := &msg.VariableRequest{Path: kube.Records + "Pod/damaged", Items: items{"manifest": "{"}}
	for _, r := range append(released(), damaged) {
		w.storeRecord(r)
	}
	web := w.Store.Snapshot().Job("default", "web")
	if err := w.migrate(w.ctx); err == nil || !strings.Contains(err.Error(), "Pod/damaged") || w.object("Service", "a") == nil {
		t.Fatalf("the damaged record gives %v, or holds up the others", err)
	}
	if _, err := msg.ObjectsList.Call(w.ctx, w.call, &msg.StatusRequest{}); err == nil || !strings.Contains(err.Error(), "Pod/damaged") {
		t.Errorf("a list without the damaged record: %v", err)
	}
	must(t)(msg.VariableDelete.Call(w.ctx, w.call, &msg.VariableRequest{Path: damaged.Path}))
	must(t)(nil, w.migrate(w.ctx))

	w.expectListed(w.ctx, "Secret/db", "Deployment/web", "Service/b", "Service/a")
	for _, want := range released()[:4] {
		kind, name, _ := strings.Cut(strings.TrimPrefix(want.Path, kube.Records), "/")
		if got := w.object(kind, name).Record().Items; !maps.Equal(got, want.Items) {
			t.Errorf("got %v, want %v", got, want.Items)
		}
	}
	if o := w.object("Deployment", "web"); w.Store.Snapshot().Job("default", "web") != web || o.UID == "" || len(o.Revisions) != 1 {
		t.Errorf("the job has changed, or its object is incomplete: %+v", o)
	}
}

func TestObjectsAreNoVariables(t *testing.T) {
	w, record := newWorld(t), released()[2]
	w.write(&request{Put: []msg.ObjectPut{put("Service", "b", "")}})
	before := w.index()
	_, putErr := msg.VariablePut.Call(w.ctx, w.call, record)
	_, lockErr := msg.VariableAcquire.Call(w.ctx, w.call, record)
	_, deleteErr := msg.VariableDelete.Call(w.ctx, w.call, &msg.VariableRequest{Path: record.Path})
	_, writeErr := w.Write(w.ctx, &request{Variables: []msg.VariableRequest{*record}})
	for i, err := range []error{putErr, lockErr, deleteErr, writeErr} {
		if model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), "use kubectl") {
			t.Errorf("call %d: got %v, want a refusal", i, err)
		}
	}
	out, err := msg.VariableGet.Call(w.ctx, w.call, &msg.IDQuery{ID: record.Path})
	if err != nil || len(out.Variables) > 0 || w.index() != before {
		t.Errorf("got %+v, %v and %d entries, want no variable and no entry", out, err, w.index()-before)
	}
}
