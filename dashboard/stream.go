package dashboard

import (
	"encoding/json"
	"net/http"
	"slices"
	"time"
)

// Limits of the streams.
const (
	// streamsMax is half of the server's connections, so that other requests still get through.
	streamsMax = 16
	heartbeat  = 10 * time.Second
	// A stream ends if its reader takes longer than pieceTime for pieceBytes.
	pieceBytes = 64 << 10
	pieceTime  = 30 * time.Second
)

// serveStream sends the whole picture, and then its changes, until the page goes away.
func (s *Server) serveStream(w http.ResponseWriter, r *http.Request) {
	select {
	case s.streams <- struct{}{}:
		defer func() { <-s.streams }()
	default:
		answer(w, http.StatusServiceUnavailable, refusal{"too many pages are open", "close another tab of the dashboard"})
		return
	}
	defer s.board.watch()()
	w.Header().Set("Content-Type", "application/x-ndjson")
	beat := time.NewTicker(heartbeat)
	defer beat.Stop()
	var sent *picture
	for due := true; r.Method == http.MethodGet; {
		p, replaced := s.board.current()
		u := p.since(sent)
		if due || u.Reset || len(u.Set)+len(u.Remove) > 0 || u.Link != sent.link {
			if u.Now = time.Now().UnixMilli(); writeLine(w, u) != nil {
				return
			}
		}
		sent, due = p, false
		select {
		case <-replaced:
		case <-beat.C:
			due = true
		case <-r.Context().Done():
			return
		}
	}
}

func writeLine(w http.ResponseWriter, u update) error {
	line, err := json.Marshal(u)
	if err != nil {
		return err
	}
	conn := http.NewResponseController(w)
	for piece := range slices.Chunk(append(line, '\n'), pieceBytes) {
		conn.SetWriteDeadline(time.Now().Add(pieceTime)) // A failure shows in the write.
		if _, err := w.Write(piece); err != nil {
			return err
		}
	}
	return conn.Flush()
}
