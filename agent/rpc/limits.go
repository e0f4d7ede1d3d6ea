package rpc

import "time"

const (
	// MaxMessageBytes limits one request, response or stream message. A job with its submission, a plan of thousands of
	// placements or a log chunk fits easily. Larger data must be paginated or streamed.
	MaxMessageBytes = 64 << 20
	// maxErrorBytes limits the text of an error that is sent over the network, because it must fit in a header block.
	maxErrorBytes = 32 << 10
	// maxHeaderBytes limits a block of gRPC headers. It is large enough for a long, percent-encoded error message.
	maxHeaderBytes = 256 << 10

	// maxStreamsPerConn limits the concurrent calls on one connection. It is high because a follower forwards the blocking
	// queries of all its clients over one connection to the leader.
	maxStreamsPerConn = 100_000
	// readyTimeout is how long a call waits for a connection before it fails or tries another server.
	readyTimeout = 3 * time.Second
	// pingInterval and pingTimeout are HTTP/2 keep-alive, which also notices a
	// stopped process. gRPC allows clients no shorter interval than 10 s.
	pingInterval = 10 * time.Second
	pingTimeout  = 3 * time.Second
	// flowWindow is the HTTP/2 flow-control window of a stream and of a connection. A fixed window also stops gRPC
	// from estimating bandwidth with a ping per message, which would be most of an idle fleet's cost.
	flowWindow = 4 << 20
	// connBuffer is the read buffer that every connection keeps, in addition to that of TLS. writeBuffer is
	// allocated only during a write.
	connBuffer  = 4 << 10
	writeBuffer = 16 << 10
	// laneCallBytes is the largest request that is sent over the stream that small calls share. A larger one would delay the
	// other calls, so it gets its own stream.
	laneCallBytes = 64 << 10
	// laneAgain is the delay before retrying to open the stream that small calls share, after a peer has refused it.
	laneAgain = 30 * time.Second
	// clientIdle is how long a pooled connection may be idle before it is closed.
	clientIdle = time.Minute
	// maxPoolConns bounds a pool; beyond it, idle connections are dropped first.
	maxPoolConns = 1024

	// forwardPatience bounds how long a call waits for a leader to appear.
	forwardPatience = 8 * time.Second
	// forwardBackoffMin and Max pace retries of a forwarded call.
	forwardBackoffMin = 10 * time.Millisecond
	forwardBackoffMax = 250 * time.Millisecond
	// deposedGrace is how long a call keeps waiting for a server that has lost leadership. After that it fails
	// with an unknown outcome.
	deposedGrace = 300 * time.Millisecond
	// succeededGrace replaces deposedGrace once a new leader is known. A leader that handed over needs only
	// milliseconds to answer.
	succeededGrace = 100 * time.Millisecond
	// shutdownGrace limits the wait for running handlers at shutdown. It is short because streams and blocking queries never
	// end by themselves, and their callers reconnect to another server.
	shutdownGrace = 25 * time.Millisecond
	// writeGraces is how many shutdownGrace periods a stopping server waits for a write that it has forwarded to
	// another server.
	writeGraces = 5

	// pipeDepth is how many messages an in-process stream holds per direction.
	pipeDepth = 16
	// tunnelChunk is the largest piece of a tunnel carried in one message.
	tunnelChunk = 32 << 10
)
