package rpc

import (
	"bytes"
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tinylib/msgp/msgp"
)

// This file uses reflection to encode the messages that have no generated msgpack codec. The wire format is identical to that
// of generated code, so adding or removing a type's codec does not break compatibility between versions.

// coded is a message with a codec of its own.
type coded interface {
	msgp.Marshaler
	msgp.Unmarshaler
}

// layout says how the values of a type are encoded.
type layout struct {
	coded  bool
	fields []field // set only for a struct without its own codec
}

type field struct {
	name  string
	index int
	// These are the options omitempty and allownil of the field's tag.
	omitEmpty, allowNil bool
}

func (f field) omitted(of reflect.Value) bool { return f.omitEmpty && of.Field(f.index).IsZero() }

var layouts sync.Map // reflect.Type → *layout

func layoutOf(t reflect.Type) *layout {
	if l, ok := layouts.Load(t); ok {
		return l.(*layout)
	}
	l := &layout{coded: hasOwnCodec(t)}
	if !l.coded && t.Kind() == reflect.Struct {
		l.fields = fieldsOf(t)
	}
	layouts.Store(t, l)
	return l
}

func fieldsOf(t reflect.Type) (fields []field) {
	for f := range t.Fields() {
		name, option, _ := strings.Cut(f.Tag.Get("msg"), ",")
		if (f.IsExported() || f.Anonymous) && name != "-" {
			fields = append(fields, field{cmp.Or(name, f.Name), f.Index[0], option == "omitempty", option == "allownil"})
		}
	}
	return fields
}

// hasOwnCodec reports whether a type has its own generated codec. Methods that are promoted from an embedded field, such as
// msg.WriteOptions, do not count, because they would encode only that field. Reflection cannot tell where a method comes from,
// so this compares the encodings of the struct and the field.
func hasOwnCodec(t reflect.Type) bool {
	own, ok := reflect.New(t).Interface().(coded)
	for i := 0; ok && t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		f := t.Field(i)
		if inner, isCoded := reflect.New(f.Type).Interface().(coded); isCoded && f.Anonymous {
			whole, _ := own.MarshalMsg(nil)
			part, _ := inner.MarshalMsg(nil)
			ok = !bytes.Equal(whole, part)
		}
	}
	return ok
}

// appendMessage appends the encoding of m to b.
func appendMessage(b []byte, m Message) ([]byte, error) {
	return appendValue(b, reflect.ValueOf(m))
}

// readMessage decodes the start of b into m, and returns the rest.
func readMessage(b []byte, m Message) ([]byte, error) {
	return readValue(b, reflect.ValueOf(m).Elem())
}

// appendValue encodes v, which must be addressable or a pointer.
func appendValue(b []byte, v reflect.Value) (_ []byte, err error) {
	if !v.CanInterface() { // an embedded field of an unexported type
		return nil, errNeedsCodec(v)
	}
	if v.Kind() == reflect.Pointer {
		if v.IsNil() {
			return msgp.AppendNil(b), nil
		}
		return appendValue(b, v.Elem())
	}
	l := layoutOf(v.Type())
	if l.coded {
		return v.Addr().Interface().(coded).MarshalMsg(b)
	}
	switch x := v.Addr().Interface().(type) {
	case *time.Time:
		return msgp.AppendTime(b, *x), nil
	case *[]byte:
		return msgp.AppendBytes(b, *x), nil
	case *map[string]any:
		return msgp.AppendMapStrIntf(b, *x)
	}
	switch kind := v.Kind(); {
	case kind == reflect.Struct:
		return appendFields(b, v, l.fields)
	case kind == reflect.Slice:
		b = msgp.AppendArrayHeader(b, uint32(v.Len()))
		for i := 0; i < v.Len() && err == nil; i++ {
			b, err = appendValue(b, v.Index(i))
		}
	case isStringMap(v):
		b = msgp.AppendMapHeader(b, uint32(v.Len()))
		elem := reflect.New(v.Type().Elem()).Elem()
		for it := v.MapRange(); err == nil && it.Next(); {
			elem.SetIterValue(it)
			b, err = appendValue(msgp.AppendString(b, it.Key().String()), elem)
		}
	case kind == reflect.String:
		b = msgp.AppendString(b, v.String())
	case kind == reflect.Bool:
		b = msgp.AppendBool(b, v.Bool())
	case v.CanInt():
		b = msgp.AppendInt64(b, v.Int())
	case v.CanUint():
		b = msgp.AppendUint64(b, v.Uint())
	case kind == reflect.Float64:
		b = msgp.AppendFloat64(b, v.Float())
	default:
		err = errNeedsCodec(v)
	}
	return b, err
}

// appendFields encodes a struct as a map.
func appendFields(b []byte, v reflect.Value, fields []field) (_ []byte, err error) {
	var count uint32
	for _, f := range fields {
		if !f.omitted(v) {
			count++
		}
	}
	b = msgp.AppendMapHeader(b, count)
	for _, f := range fields {
		if f.omitted(v) {
			continue
		}
		b = msgp.AppendString(b, f.name)
		if value := v.Field(f.index); f.allowNil && value.IsNil() {
			b = msgp.AppendNil(b)
		} else if b, err = appendValue(b, value); err != nil {
			return nil, err
		}
	}
	return b, nil
}

// read decodes the value of the field into v.
func (f field) read(b []byte, v reflect.Value) ([]byte, error) {
	if f.allowNil && msgp.IsNil(b) {
		return msgp.ReadNilBytes(b)
	}
	if f.allowNil && v.Kind() == reflect.Slice {
		v.Set(reflect.MakeSlice(v.Type(), 0, 0))
	}
	return readValue(b, v)
}

// readValue decodes into v, which must be a settable zero value.
func readValue(b []byte, v reflect.Value) (_ []byte, err error) {
	if !v.CanInterface() { // an embedded field of an unexported type
		return nil, errNeedsCodec(v)
	}
	if v.Kind() == reflect.Pointer {
		if msgp.IsNil(b) {
			return msgp.ReadNilBytes(b)
		}
		v.Set(reflect.New(v.Type().Elem()))
		return readValue(b, v.Elem())
	}
	l := layoutOf(v.Type())
	if l.coded {
		return v.Addr().Interface().(coded).UnmarshalMsg(b)
	}
	switch x := v.Addr().Interface().(type) {
	case *time.Time:
		*x, b, err = msgp.ReadTimeBytes(b)
		return b, err
	case *[]byte:
		*x, b, err = msgp.ReadBytesBytes(b, nil)
		return b, err
	case *map[string]any:
		*x, b, err = msgp.ReadMapStrIntfBytes(b, nil)
		return b, err
	}
	switch kind := v.Kind(); {
	case kind == reflect.Struct, isStringMap(v):
		return readEntries(b, v, l)
	case kind == reflect.Slice:
		var n uint32
		n, b, err = msgp.ReadArrayHeaderBytes(b)
		for ; n > 0 && err == nil; n-- { // grow the slice as elements arrive, because n is untrusted
			v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
			b, err = readValue(b, v.Index(v.Len()-1))
		}
		return b, err
	case kind == reflect.String:
		return readScalar(b, msgp.ReadStringBytes, v.SetString, nil)
	case kind == reflect.Bool:
		return readScalar(b, msgp.ReadBoolBytes, v.SetBool, nil)
	case v.CanInt():
		return readScalar(b, msgp.ReadInt64Bytes, v.SetInt, v.OverflowInt)
	case v.CanUint():
		return readScalar(b, msgp.ReadUint64Bytes, v.SetUint, v.OverflowUint)
	case kind == reflect.Float64:
		return readScalar(b, msgp.ReadFloat64Bytes, v.SetFloat, nil)
	}
	return nil, errNeedsCodec(v)
}

func readScalar[T any](b []byte, read func([]byte) (T, []byte, error), set func(T), overflows func(T) bool) ([]byte, error) {
	x, rest, err := read(b)
	if err == nil && overflows != nil && overflows(x) {
		return nil, fmt.Errorf("%v is out of range", x)
	}
	set(x)
	return rest, err
}

// readEntries decodes a map or a struct. It skips unknown fields, which a newer version may send.
func readEntries(b []byte, v reflect.Value, l *layout) ([]byte, error) {
	n, b, err := msgp.ReadMapHeaderBytes(b)
	if v.Kind() == reflect.Map {
		v.Set(reflect.MakeMap(v.Type()))
	}
	for ; n > 0 && err == nil; n-- {
		var key string
		if key, b, err = msgp.ReadStringBytes(b); err != nil {
			break
		}
		if v.Kind() == reflect.Map {
			elem := reflect.New(v.Type().Elem()).Elem()
			b, err = readValue(b, elem)
			v.SetMapIndex(reflect.ValueOf(key).Convert(v.Type().Key()), elem)
		} else if i := slices.IndexFunc(l.fields, func(f field) bool { return f.name == key }); i >= 0 {
			b, err = l.fields[i].read(b, v.Field(l.fields[i].index))
		} else {
			b, err = msgp.Skip(b)
		}
	}
	return b, err
}

func isStringMap(v reflect.Value) bool {
	return v.Kind() == reflect.Map && v.Type().Key().Kind() == reflect.String
}

func errNeedsCodec(v reflect.Value) error {
	return fmt.Errorf("a field of type %s needs a generated codec", v.Type())
}
