// Package msg declares all RPC methods (see methods.go) and their messages. Messages use the types of package model. Frequent
// or large ones have a generated msgpack codec; package rpc encodes the others by reflection, in the same format.
package msg
