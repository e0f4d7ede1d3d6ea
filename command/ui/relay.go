package ui

import (
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/gorilla/websocket"

	"github.com/steppe-project/steppe/model"
)

const (
	// maxMessageBytes is the agent's own limit for a message from a client.
	maxMessageBytes = 1 << 20
	// closeTimeout bounds the end of a websocket whose other side does not answer.
	closeTimeout = 2 * time.Second
)

// handshake is the first websocket message from a browser. It carries the token, because browsers cannot set headers on websockets.
type handshake struct {
	Version   int    `json:"version"`
	AuthToken string `json:"auth_token"`
}

// relay connects a browser's websocket to the agent, once the browser has sent the proxy's secret in its first message.
func (p *proxy) relay(w http.ResponseWriter, r *http.Request) {
	upgrader := websocket.Upgrader{CheckOrigin: func(*http.Request) bool { return true }} // ServeHTTP has checked the origin
	browser, err := upgrader.Upgrade(w, r, nil)
	if err != nil {
		return // Upgrade has already sent an error response
	}
	defer browser.Close()
	var first handshake
	browser.SetReadLimit(maxLoginBytes)
	_ = browser.SetReadDeadline(time.Now().Add(headerTimeout)) // on a closed connection, the read fails too
	if browser.ReadJSON(&first) != nil || !equal(first.AuthToken, p.secret) {
		refuse(browser, model.Errorf(model.CodeDenied, howToLogIn))
		return
	}
	browser.SetReadLimit(maxMessageBytes)
	_ = browser.SetReadDeadline(time.Time{})
	query := r.URL.Query()
	query.Del("ws_handshake") // no handshake message is needed: the API client sends the token as a header
	agent, err := p.client.Socket(r.Context(), r.URL.EscapedPath()+"?"+query.Encode(), nil)
	if err != nil {
		refuse(browser, err)
		return
	}
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		defer agent.Close()
		copyMessages(agent, browser)
	}()
	copyMessages(browser, agent)
	_ = agent.Close()
	_ = browser.SetReadDeadline(time.Now().Add(time.Minute)) // the browser confirms the end once it has read everything
	<-sent
}

// copyMessages forwards messages until the source closes, and then forwards its close status.
func copyMessages(to, from *websocket.Conn) {
	for {
		kind, data, err := from.ReadMessage()
		if err == nil {
			_ = to.WriteMessage(kind, data) // keep reading on errors: unread input could make us lose the last output
			continue
		}
		end := websocket.FormatCloseMessage(websocket.CloseGoingAway, "steppe ui has lost the connection")
		if closed, ok := errors.AsType[*websocket.CloseError](err); ok && closed.Code != websocket.CloseAbnormalClosure {
			end = websocket.FormatCloseMessage(closed.Code, closed.Text)
		}
		_ = to.WriteControl(websocket.CloseMessage, end, time.Now().Add(closeTimeout))
		return
	}
}

// refuse ends a websocket with an error, in the form that agents use. The browser may be gone already.
func refuse(browser *websocket.Conn, err error) {
	deadline := time.Now().Add(closeTimeout)
	_ = browser.SetWriteDeadline(deadline)
	_ = browser.WriteJSON(map[string]any{"error": map[string]string{"code": string(model.CodeOf(err)), "message": err.Error()}})
	const maxReason = 120 // about the most text that fits in a websocket close frame
	reason := err.Error()
	reason = strings.ToValidUTF8(reason[:min(len(reason), maxReason)], "")
	_ = browser.WriteControl(websocket.CloseMessage, websocket.FormatCloseMessage(websocket.CloseInternalServerErr, reason), deadline)
	_ = browser.SetReadDeadline(deadline)
	for {
		if _, _, err := browser.NextReader(); err != nil { // closing with unread input could discard the message
			return
		}
	}
}
