package dashboard

import (
	"context"
	"net/http"
	"time"

	"warden"
	"warden/api"
)

// This file serves what a page asks about one service. None of it is in the stream.

// relaysMax is the most questions that wait for a manager at a time. With the streams, they leave
// the server some free connections.
const relaysMax = 8

// aboutService looks up the service that the request names. A service that the operator does not
// see is never named to a manager, which would record the attempt.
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

// relay answers with what ask gets from a manager within callMax.
func (s *Server) relay(w http.ResponseWriter, r *http.Request, ask func(context.Context) (any, error)) {
	select {
	case s.relays <- struct{}{}:
		defer func() { <-s.relays }()
	default:
		answer(w, http.StatusServiceUnavailable, refusal{"too many pages wait for the managers", "try again in a minute"})
		return
	}
	// A failure shows in the write.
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
