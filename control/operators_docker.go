package control

import (
	"context"

	"warden"
	"warden/api"
)

func (s *call) createOperator(context.Context, *api.CreateOperatorRequest) (*api.ChangeReply, error) {
	return nil, warden.Errorf(warden.CodeUnsupported, "creating an operator", "not available")
}

func (s *call) exportKey(context.Context, *api.ExportKeyRequest) (*api.ExportKeyReply, error) {
	return nil, warden.Errorf(warden.CodeUnsupported, "exporting a key", "not available")
}
