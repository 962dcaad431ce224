package dockerapi

import (
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"warden/internal/safejson"
)

// response writes an answer in pieces, each with its own deadline. A long answer therefore reaches
// a slow client, but a client that stops reading loses its connection.
type response struct {
	http.ResponseWriter
	r        *request
	patience time.Duration
	begun    bool // the status has been chosen
}

func (w *response) WriteHeader(status int) {
	w.begun = true
	w.ResponseWriter.WriteHeader(status)
}

func (w *response) Write(b []byte) (written int, err error) {
	w.begun = true
	w.r.idle(func() {
		for piece := range slices.Chunk(b, pieceBytes) {
			var n int
			w.extend()
			n, err = w.ResponseWriter.Write(piece)
			if written += n; err != nil {
				return
			}
		}
	})
	return written, err
}

func (w *response) flush() error {
	w.begun = true
	w.extend()
	return http.NewResponseController(w.ResponseWriter).Flush()
}

// hijack takes the connection over from the HTTP server. It also returns the bytes that the server
// has read beyond the request.
func (w *response) hijack() (conn net.Conn, buffered []byte, err error) {
	conn, rw, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	w.begun = true
	buffered, _ = rw.Peek(rw.Reader.Buffered())
	return conn, buffered, nil
}

// extend gives the client time to read the next piece. It fails only if the connection is closed,
// which the write then reports.
func (w *response) extend() {
	http.NewResponseController(w.ResponseWriter).SetWriteDeadline(time.Now().Add(w.patience))
}

// reply sends v as the answer, or only the status if v is nil.
func (r *request) reply(status int, v any) error {
	if v == nil {
		r.w.WriteHeader(status)
		return nil
	}
	// Unlike Marshal, an Encoder does not copy its result. It writes nothing if it fails.
	return json.NewEncoder(jsonAnswer{r.w, status}).Encode(v)
}

// jsonAnswer sends the headers of an answer together with its body.
type jsonAnswer struct {
	w      *response
	status int
}

func (a jsonAnswer) Write(body []byte) (int, error) {
	if !a.w.begun {
		// Docker's client compares this header with ==, so it must not name a charset.
		a.w.Header().Set("Content-Type", "application/json")
		a.w.WriteHeader(a.status)
	}
	// `docker inspect` prints the answer as it gets it.
	_, err := a.w.Write(safejson.Escape(body))
	return len(body), err
}

// stream sends the headers of an answer that has no known end, and returns a function that sends
// one piece of it at once. After stream, a handler's error breaks the connection. stream fails if
// the caller has too many streams.
func (r *request) stream(contentType string) (send func([]byte) error, err error) {
	if err := r.becomeStream(); err != nil {
		return nil, err
	}
	if contentType != "" {
		r.w.Header().Set("Content-Type", contentType)
	}
	return func(piece []byte) error {
		if _, err := r.w.Write(piece); err != nil {
			return err
		}
		return r.w.flush()
	}, r.w.flush()
}

// becomeStream makes the request count as one of its caller's streams, and gives up its turn. It
// fails if the caller has too many streams.
func (r *request) becomeStream() error {
	if r.streams {
		return nil
	}
	if err := r.account.take(heldStreams); err != nil {
		return err
	}
	r.account.charge(streamCost)
	r.release()
	r.streams, r.w.patience = true, r.server.timeouts.stream
	return nil
}

// listWriter sends a JSON array without holding all of it. Nothing is sent until the first piece is
// full, so an early error still gets its status.
type listWriter struct {
	r       *request
	buffer  *listBuffer // returned to listBuffers by end
	pending []byte
	some    bool // the list has an element
}

func (r *request) list() *listWriter {
	r.w.Header().Set("Content-Type", "application/json")
	buffer := listBuffers.Get().(*listBuffer)
	return &listWriter{r: r, buffer: buffer, pending: append(buffer[:0], '[')}
}

// listBuffer holds a piece and the element that has filled it, unless that element is very large.
type listBuffer [pieceBytes + 16<<10]byte

var listBuffers = sync.Pool{New: func() any { return new(listBuffer) }}

func (l *listWriter) add(v any) error {
	element, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return l.addEncoded(element)
}

func (l *listWriter) addEncoded(element []byte) error {
	l.next()
	l.pending = append(l.pending, element...)
	return l.spill()
}

// next begins an element. The caller appends the element to l.pending, and then calls spill.
func (l *listWriter) next() {
	if l.some {
		l.pending = append(l.pending, ',')
	}
	l.some = true
}

// spill sends all full pieces of l.pending.
func (l *listWriter) spill() error {
	n := len(l.pending) / pieceBytes * pieceBytes
	if n == 0 {
		return nil
	}
	_, err := l.r.w.Write(l.pending[:n])
	l.pending = append(l.pending[:0], l.pending[n:]...)
	return err
}

// end sends the rest of the list. The listWriter must not be used afterwards.
func (l *listWriter) end() error {
	defer listBuffers.Put(l.buffer)
	_, err := l.r.w.Write(append(l.pending, "]\n"...))
	return err
}
