package rpc_test

import (
	"bytes"
	"reflect"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/standing"
)

// fill sets everything in v down to a depth. Lists and maps get one element, or at the last level none.
func fill(v reflect.Value, depth int) {
	if depth < 0 || !v.CanSet() {
		return
	}
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Unix(5, 6)))
	case kind == reflect.Struct:
		for i := range v.NumField() {
			fill(v.Field(i), depth-1)
		}
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), depth)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), min(depth, 1), 1))
		for i := range v.Len() {
			fill(v.Index(i), depth)
		}
	case kind == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		if depth > 0 {
			elem := reflect.New(v.Type().Elem()).Elem()
			fill(elem, depth)
			v.SetMapIndex(reflect.ValueOf("key").Convert(v.Type().Key()), elem)
		}
	case kind == reflect.String, kind == reflect.Interface:
		v.Set(reflect.ValueOf("text").Convert(v.Type()))
	case kind == reflect.Bool:
		v.SetBool(true)
	case v.CanInt(), v.CanUint(), v.CanFloat():
		v.Set(reflect.ValueOf(200).Convert(v.Type()))
	}
}

// Released agents have generated codecs for messages that this version encodes by reflection.
func TestReflectionWritesTheBytesOfGeneratedCodecs(t *testing.T) {
	for _, m := range []msgp.Marshaler{
		&msg.CatalogUpdate{}, &msg.CatalogEndpoint{}, &msg.NodeUp{}, &msg.NodeDown{}, &msg.NodeAssign{}, &msg.AssignedAlloc{}, &msg.QueryOptions{},
		&msg.WriteOptions{}, &msg.CopyMessage{}, &msg.CopyStart{}, &msg.OutputChunk{}, &msg.VariableRequest{}, &standing.JobRow{}, &model.NodeEvent{},
	} {
		for depth := range 4 {
			fill(reflect.ValueOf(m).Elem(), depth)
			want, _ := m.MarshalMsg(nil)
			if got, err := rpc.AppendByReflection(m); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%T filled to depth %d: got %q (%v), want %q", m, depth, got, err, want)
			}
		}
	}
}

func TestNilAndEmptyListsStayApartWithAllowNil(t *testing.T) {
	for _, want := range [][]string{nil, {}, {"running"}} {
		var got msg.JobStatus
		b, err := rpc.AppendMessage(nil, &msg.JobStatus{ChildStatuses: want})
		if err == nil {
			_, err = rpc.ReadMessage(b, &got)
		}
		if err != nil || !reflect.DeepEqual(got.ChildStatuses, want) {
			t.Errorf("got %#v (%v), want %#v", got.ChildStatuses, err, want)
		}
	}
}

func TestMessagesWithoutCodecKeepEverything(t *testing.T) {
	for _, sent := range []rpc.Message{&jobdiff.Job{}, &insight.Question{}, &msg.HostStats{}, &msg.ResourceUsage{}, &msg.ExecInput{}} {
		fill(reflect.ValueOf(sent).Elem(), 8)
		got := reflect.New(reflect.TypeOf(sent).Elem()).Interface()
		b, err := rpc.AppendMessage(nil, sent)
		if err == nil {
			_, err = rpc.ReadMessage(b, got)
		}
		if again, _ := rpc.AppendMessage(nil, got); err != nil || !bytes.Equal(again, b) {
			t.Errorf("got %+v (%v), want %+v", got, err, sent)
		}
	}
}
