package rpc

import "reflect"

// These give the tests of real messages, which must be in another package, access to the encoding.
var (
	AppendMessage = appendMessage
	ReadMessage   = readMessage
)

// AppendByReflection encodes the struct that m points to as if it had no generated codec.
func AppendByReflection(m Message) ([]byte, error) {
	v := reflect.ValueOf(m).Elem()
	return appendFields(nil, v, fieldsOf(v.Type()))
}
