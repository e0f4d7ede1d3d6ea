package model

import "github.com/tinylib/msgp/msgp"

// The codec of StatefulConfig is written by hand, in the form of the generated ones. Released programs call MarshalMsg and
// Msgsize on values, and the generator gives pointer receivers to a struct of more than three fields.

//msgp:ignore StatefulConfig

// MarshalMsg implements msgp.Marshaler.
func (c StatefulConfig) MarshalMsg(b []byte) ([]byte, error) {
	var flags []string // the optional fields that are set
	if c.ShrinkWhenHealthy {
		flags = append(flags, "ShrinkWhenHealthy")
	}
	if c.OnDelete {
		flags = append(flags, "OnDelete")
	}
	b = msgp.AppendMapHeader(b, uint32(2+len(flags)))
	b = msgp.AppendBool(msgp.AppendString(b, "Ordered"), c.Ordered)
	b = msgp.AppendInt(msgp.AppendString(b, "Partition"), c.Partition)
	for _, name := range flags {
		b = msgp.AppendBool(msgp.AppendString(b, name), true)
	}
	return b, nil
}

// UnmarshalMsg implements msgp.Unmarshaler.
func (c *StatefulConfig) UnmarshalMsg(b []byte) ([]byte, error) {
	fields, b, err := msgp.ReadMapHeaderBytes(b)
	if err != nil {
		return nil, msgp.WrapError(err)
	}
	for range fields {
		var name []byte
		if name, b, err = msgp.ReadMapKeyZC(b); err != nil {
			return nil, msgp.WrapError(err)
		}
		switch string(name) {
		case "Ordered":
			c.Ordered, b, err = msgp.ReadBoolBytes(b)
		case "Partition":
			c.Partition, b, err = msgp.ReadIntBytes(b)
		case "ShrinkWhenHealthy":
			c.ShrinkWhenHealthy, b, err = msgp.ReadBoolBytes(b)
		case "OnDelete":
			c.OnDelete, b, err = msgp.ReadBoolBytes(b)
		default:
			b, err = msgp.Skip(b)
		}
		if err != nil {
			return nil, msgp.WrapError(err, string(name))
		}
	}
	return b, nil
}

// Msgsize returns an upper bound of the encoded size.
func (c StatefulConfig) Msgsize() int {
	const names = len("Ordered" + "Partition" + "ShrinkWhenHealthy" + "OnDelete")
	return msgp.MapHeaderSize + 4*msgp.StringPrefixSize + names + 3*msgp.BoolSize + msgp.IntSize
}
