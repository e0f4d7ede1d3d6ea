package model

import (
	"reflect"
	"testing"
)

// A field that is added to the struct but not to its codec fails this test.
func TestStatefulCodecKeepsEveryField(t *testing.T) {
	for i := range reflect.TypeFor[StatefulConfig]().NumField() {
		var want, got StatefulConfig
		if field := reflect.ValueOf(&want).Elem().Field(i); field.CanInt() {
			field.SetInt(1 << 30)
		} else {
			field.SetBool(true)
		}
		data, err := want.MarshalMsg(nil)
		if err != nil || len(data) > want.Msgsize() {
			t.Fatalf("%+v: %d bytes of at most %d, %v", want, len(data), want.Msgsize(), err)
		}
		if rest, err := got.UnmarshalMsg(data); err != nil || len(rest) > 0 || got != want {
			t.Errorf("%+v came back as %+v, with %d bytes left, %v", want, got, len(rest), err)
		}
		if _, err := got.UnmarshalMsg(data[:len(data)-1]); err == nil {
			t.Errorf("%+v: a shortened encoding was accepted", want)
		}
	}
}
