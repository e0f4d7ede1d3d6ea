// Package allocport lets a server connect to a port of an allocation through its node, as a forwarded port does. So a server needs
// no route to instances, and no job can point it at any other address.
package allocport

import (
	"bytes"
	"context"
	"net"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// Dial opens a connection, which outlasts ctx.
func Dial(ctx context.Context, servers rpc.Caller, start *msg.ForwardStart) (net.Conn, error) {
	lasting, cancel := context.WithCancel(context.Background())
	defer context.AfterFunc(ctx, cancel)()
	st, err := msg.ClientConnect.Open(lasting, servers)
	if err == nil {
		_ = st.Send(&msg.ForwardData{Start: start}) // if the stream has ended, Recv tells why
		_, err = st.Recv()
	}
	if err != nil {
		cancel()
		return nil, err
	}
	near, far := net.Pipe() // net/http needs deadlines, which a stream does not have
	go func() {             // ends when either end of the pipe is closed
		defer cancel()
		for buffer := make([]byte, 32<<10); ; {
			n, err := far.Read(buffer)
			if err != nil {
				return
			}
			_ = st.Send(&msg.ForwardData{Data: bytes.Clone(buffer[:n])})
		}
	}()
	go func() { // ends with the stream
		defer far.Close()
		for m, err := st.Recv(); err == nil && !m.End; m, err = st.Recv() {
			_, _ = far.Write(m.Data)
		}
	}()
	return near, nil
}
