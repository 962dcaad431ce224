package reads

import (
	"warden/api"
	"warden/store"
)

// reported holds each record as the stream last sent it. It stays correct while a batch of events
// is only partly sent.
type reported struct {
	told   map[store.Key]*api.Object // after the batch
	unsent map[store.Key]*api.Object // before the batch, for the events that are still to be sent
}

func (r reported) last(kind api.Kind, id string) *api.Object {
	k := store.Key{Kind: kind, ID: id}
	if o, waits := r.unsent[k]; waits {
		return o
	}
	return r.told[k]
}

// records returns the records of the batch's next event, or nil unless the event is about a service
// or a task. v is the view of the batch.
func (r reported) records(v *store.View, e *api.Event) *api.EventRecords {
	before, after := r.last(e.Kind, e.Id), v.Object(e.Kind, e.Id)
	delete(r.unsent, store.Key{Kind: e.Kind, ID: e.Id})
	if after == nil {
		before, after = nil, before
	}
	records := &api.EventRecords{Service: after.GetService(), Task: after.GetTask(), Before: before}
	switch {
	case records.Task != nil:
		id := records.Task.GetServiceId()
		if records.Service = v.Service(id); records.Service == nil {
			records.Service = r.last(api.Kind_KIND_SERVICE, id).GetService()
		}
	case records.Service == nil:
		return nil
	case e.Action == "remove" && records.Service.GetSpec().GetRun() != nil:
		for _, t := range v.TasksByService(e.Id) {
			last := r.last(api.Kind_KIND_TASK, t.Id).GetTask()
			if last != nil && (records.Task == nil || api.CompareTasks(last, records.Task) < 0) {
				records.Task = last
			}
		}
	}
	// The view keeps the values of specs, which not every caller may read.
	if records.Service != nil {
		records.Service = v.Shown(store.Wrap(records.Service)).GetService()
	}
	if records.Task != nil {
		records.Task = v.Shown(store.Wrap(records.Task)).GetTask()
	}
	records.Before = v.Shown(before)
	return records
}
