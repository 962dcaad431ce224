package dashboard

import (
	"context"
	"net/http"
	"time"

	"warden"
	"warden/api"
)

// This file serves what a page asks about one service. None of it is in the stream.

// relaysMax is the most requests that wait for a manager at a time. relaysMax plus streamsMax must
// stay below the server's limit on connections.
const relaysMax = 8

// aboutService looks up the service that the request names. If the operator cannot see the service,
// aboutService answers without asking a manager, because the manager would audit the attempt.
func (s *Server) aboutService(next func(http.ResponseWriter, *http.Request, *scene, *api.Service)) http.HandlerFunc {
	return s.inSession(func(w http.ResponseWriter, r *http.Request) {
		p, _ := s.board.current()
		id := r.URL.Query().Get("service")
		if p.scene == nil || p.scene.services[id] == nil {
			answer(w, http.StatusNotFound, refusal{Error: "there is no such service"})
			return
		}
		next(w, r, p.scene, p.scene.services[id])
	})
}

// relay calls ask, and sends its result to the page. ask has callMax to get an answer from a
// manager.
func (s *Server) relay(w http.ResponseWriter, r *http.Request, ask func(context.Context) (any, error)) {
	select {
	case s.relays <- struct{}{}:
		defer func() { <-s.relays }()
	default:
		answer(w, http.StatusServiceUnavailable, refusal{"too many pages wait for the managers", "try again in a minute"})
		return
	}
	// The error is ignored, because the later write reports a broken connection.
	http.NewResponseController(w).SetWriteDeadline(time.Now().Add(callMax + pieceTime))
	ctx, cancel := context.WithTimeout(r.Context(), callMax)
	defer cancel()
	body, err := ask(ctx)
	if err != nil {
		explaining, cancel := context.WithTimeout(r.Context(), overdue)
		defer cancel()
		err = s.cfg.Explain(explaining, err)
		answer(w, http.StatusBadGateway, refusal{err.Error(), warden.HintOf(err)})
		return
	}
	answer(w, http.StatusOK, body)
}

// serveHistory answers from the copy of the records, and asks no manager.
func serveHistory(w http.ResponseWriter, _ *http.Request, s *scene, sv *api.Service) {
	answer(w, http.StatusOK, s.historyOf(sv))
}
