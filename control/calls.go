package control

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden/api"
)

// As returns the API for one authenticated caller. It is the only way to the calls of this package,
// and each one is decided by the policy before anything else happens; nil is denied everything.
// Errors are gRPC's (api.FromError).
//
// To be able to repeat a call safely, send a request ID in the context's incoming gRPC metadata
// (api.RequestIDKey).
func (s *Server) As(actor *api.Actor) api.ControlServer { return caller{server: s, actor: actor} }

// caller is the API for one actor. Each method only names the function that implements the call.
// The functions answer and stream authorise the call.
type caller struct {
	api.UnsafeControlServer // so that a call without a method here does not compile

	server    *Server
	actor     *api.Actor
	forwarded request // set where another manager forwards the call to this leader
}

func (c caller) List(ctx context.Context, r *api.ListRequest) (*api.ListReply, error) {
	return answer(ctx, c, api.Control_List_FullMethodName, r, (*call).list)
}

func (c caller) Browse(r *api.BrowseRequest, to grpc.ServerStreamingServer[api.BrowseReply]) error {
	return stream(c, api.Control_Browse_FullMethodName, r, to, (*call).browse)
}

func (c caller) UpdateCluster(ctx context.Context, r *api.UpdateClusterRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_UpdateCluster_FullMethodName, r, (*call).updateCluster)
}

func (c caller) RotateUnlockKey(ctx context.Context, r *api.RotateUnlockKeyRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RotateUnlockKey_FullMethodName, r, (*call).rotateUnlockKey)
}

func (c caller) RotateDEK(ctx context.Context, r *api.RotateDEKRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RotateDEK_FullMethodName, r, (*call).rotateDEK)
}

func (c caller) RequestIssuing(ctx context.Context, r *api.RequestIssuingRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RequestIssuing_FullMethodName, r, (*call).requestIssuing)
}

func (c caller) RotateCA(ctx context.Context, r *api.RotateCARequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RotateCA_FullMethodName, r, (*call).rotateCA)
}

func (c caller) RotateIssuing(ctx context.Context, r *api.RotateIssuingRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RotateIssuing_FullMethodName, r, (*call).rotateIssuing)
}

func (c caller) RotateTunnelKeys(ctx context.Context, r *api.RotateTunnelKeysRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RotateTunnelKeys_FullMethodName, r, (*call).rotateTunnelKeys)
}

func (c caller) ResetTime(ctx context.Context, r *api.ResetTimeRequest) (*api.ResetTimeReply, error) {
	return answer(ctx, c, api.Control_ResetTime_FullMethodName, r, (*call).resetTime)
}

func (c caller) CreateToken(ctx context.Context, r *api.CreateTokenRequest) (*api.CreateTokenReply, error) {
	return answer(ctx, c, api.Control_CreateToken_FullMethodName, r, (*call).createToken)
}

func (c caller) RevokeToken(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RevokeToken_FullMethodName, r, (*call).revokeToken)
}

func (c caller) UpdateNode(ctx context.Context, r *api.UpdateNodeRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_UpdateNode_FullMethodName, r, (*call).updateNode)
}

func (c caller) ApproveNode(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_ApproveNode_FullMethodName, r, (*call).approveNode)
}

func (c caller) ApproveKey(ctx context.Context, r *api.ApproveKeyRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_ApproveKey_FullMethodName, r, (*call).approveKey)
}

func (c caller) Resume(ctx context.Context, r *api.ResumeRequest) (*api.ResumeReply, error) {
	return answer(ctx, c, api.Control_Resume_FullMethodName, r, (*call).resume)
}

func (c caller) RemoveNode(ctx context.Context, r *api.RemoveNodeRequest) (*api.RemoveNodeReply, error) {
	return answer(ctx, c, api.Control_RemoveNode_FullMethodName, r, (*call).removeNode)
}

func (c caller) CreateZone(ctx context.Context, r *api.CreateZoneRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_CreateZone_FullMethodName, r, (*call).createZone)
}

func (c caller) UpdateZone(ctx context.Context, r *api.UpdateZoneRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_UpdateZone_FullMethodName, r, (*call).updateZone)
}

func (c caller) RemoveZone(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RemoveZone_FullMethodName, r, (*call).removeZone)
}

func (c caller) CreateNetwork(ctx context.Context, r *api.CreateNetworkRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_CreateNetwork_FullMethodName, r, (*call).createNetwork)
}

func (c caller) RemoveNetwork(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RemoveNetwork_FullMethodName, r, (*call).removeNetwork)
}

func (c caller) DiagnoseNetwork(ctx context.Context, r *api.DiagnoseNetworkRequest) (*api.DiagnoseNetworkReply, error) {
	return answer(ctx, c, api.Control_DiagnoseNetwork_FullMethodName, r, (*call).diagnoseNetwork)
}

func (c caller) CreateService(ctx context.Context, r *api.CreateServiceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_CreateService_FullMethodName, r, (*call).createService)
}

func (c caller) UpdateService(ctx context.Context, r *api.UpdateServiceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_UpdateService_FullMethodName, r, (*call).updateService)
}

func (c caller) ScaleService(ctx context.Context, r *api.ScaleServiceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_ScaleService_FullMethodName, r, (*call).scaleService)
}

func (c caller) RebalanceService(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RebalanceService_FullMethodName, r, (*call).rebalanceService)
}

func (c caller) RollBackService(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RollBackService_FullMethodName, r, (*call).rollBackService)
}

func (c caller) RemoveService(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RemoveService_FullMethodName, r, (*call).removeService)
}

func (c caller) ResolveImage(ctx context.Context, r *api.ResolveImageRequest) (*api.ResolveImageReply, error) {
	return answer(ctx, c, api.Control_ResolveImage_FullMethodName, r, (*call).resolveImage)
}

func (c caller) ExplainPlacement(ctx context.Context, r *api.ExplainPlacementRequest) (*api.ExplainPlacementReply, error) {
	return answer(ctx, c, api.Control_ExplainPlacement_FullMethodName, r, (*call).explainPlacement)
}

func (c caller) CheckPlan(ctx context.Context, r *api.CheckPlanRequest) (*api.CheckPlanReply, error) {
	return answer(ctx, c, api.Control_CheckPlan_FullMethodName, r, (*call).checkPlan)
}

func (c caller) CreateSecret(ctx context.Context, r *api.CreateSecretRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_CreateSecret_FullMethodName, r, (*call).createSecret)
}

func (c caller) RotateSecret(ctx context.Context, r *api.RotateSecretRequest) (*api.RotateSecretReply, error) {
	return answer(ctx, c, api.Control_RotateSecret_FullMethodName, r, (*call).rotateSecret)
}

func (c caller) Images(ctx context.Context, r *api.NodeImagesRequest) (*api.ImagesReply, error) {
	return answer(ctx, c, api.Control_Images_FullMethodName, r, (*call).images)
}

func (c caller) LogIn(ctx context.Context, r *api.LogInRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_LogIn_FullMethodName, r, (*call).logIn)
}

func (c caller) CreateConfig(ctx context.Context, r *api.CreateSecretRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_CreateConfig_FullMethodName, r, (*call).createConfig)
}

func (c caller) RotateConfig(ctx context.Context, r *api.RotateSecretRequest) (*api.RotateSecretReply, error) {
	return answer(ctx, c, api.Control_RotateConfig_FullMethodName, r, (*call).rotateConfig)
}

func (c caller) UpdateSecret(ctx context.Context, r *api.UpdateSecretRequest) (*api.UpdateSecretReply, error) {
	return answer(ctx, c, api.Control_UpdateSecret_FullMethodName, r, (*call).updateSecret)
}

func (c caller) UpdateConfig(ctx context.Context, r *api.UpdateSecretRequest) (*api.UpdateSecretReply, error) {
	return answer(ctx, c, api.Control_UpdateConfig_FullMethodName, r, (*call).updateConfig)
}

func (c caller) RemoveConfig(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RemoveConfig_FullMethodName, r, (*call).removeConfig)
}

func (c caller) RemoveSecret(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RemoveSecret_FullMethodName, r, (*call).removeSecret)
}

func (c caller) CreateVolume(ctx context.Context, r *api.CreateVolumeRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_CreateVolume_FullMethodName, r, (*call).createVolume)
}

func (c caller) AcceptEmptyVolumes(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_AcceptEmptyVolumes_FullMethodName, r, (*call).acceptEmptyVolumes)
}

func (c caller) RemoveVolume(ctx context.Context, r *api.RemoveVolumeRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RemoveVolume_FullMethodName, r, (*call).removeVolume)
}

func (c caller) Status(ctx context.Context, r *api.StatusRequest) (*api.StatusReply, error) {
	return answer(ctx, c, api.Control_Status_FullMethodName, r, (*call).status)
}

func (c caller) Logs(r *api.ControlLogsRequest, to grpc.ServerStreamingServer[api.LogChunk]) error {
	return stream(c, api.Control_Logs_FullMethodName, r, to, (*call).logs)
}

func (c caller) Exec(from execStream) error {
	return converse(c, api.Control_Exec_FullMethodName, from, (*call).exec)
}

func (c caller) Attach(from execStream) error {
	return converse(c, api.Control_Attach_FullMethodName, from, (*call).attach)
}

func (c caller) SignalTask(ctx context.Context, r *api.SignalRequest) (*api.SignalReply, error) {
	return answer(ctx, c, api.Control_SignalTask_FullMethodName, r, (*call).signalTask)
}

func (c caller) RemoveTask(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RemoveTask_FullMethodName, r, (*call).removeTask)
}

func (c caller) Events(r *api.EventsRequest, to grpc.ServerStreamingServer[api.Event]) error {
	return stream(c, api.Control_Events_FullMethodName, r, to, (*call).events)
}

func (c caller) RevocationList(r *api.RevocationListRequest, to grpc.ServerStreamingServer[api.RevocationListPart]) error {
	return stream(c, api.Control_RevocationList_FullMethodName, r, to, (*call).revocationList)
}

func (c caller) InviteOperator(ctx context.Context, r *api.InviteOperatorRequest) (*api.InviteOperatorReply, error) {
	return answer(ctx, c, api.Control_InviteOperator_FullMethodName, r, (*call).inviteOperator)
}

func (c caller) UpdateOperator(ctx context.Context, r *api.UpdateOperatorRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_UpdateOperator_FullMethodName, r, (*call).updateOperator)
}

func (c caller) RemoveOperator(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RemoveOperator_FullMethodName, r, (*call).removeOperator)
}

func (c caller) WhoAmI(ctx context.Context, r *api.WhoAmIRequest) (*api.WhoAmIReply, error) {
	return answer(ctx, c, api.Control_WhoAmI_FullMethodName, r, (*call).whoAmI)
}

func (c caller) RenewKey(ctx context.Context, r *api.RenewKeyRequest) (*api.RenewKeyReply, error) {
	return answer(ctx, c, api.Control_RenewKey_FullMethodName, r, (*call).renewKey)
}

func (c caller) CreateOperator(ctx context.Context, r *api.CreateOperatorRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_CreateOperator_FullMethodName, r, (*call).createOperator)
}

func (c caller) ExportKey(ctx context.Context, r *api.ExportKeyRequest) (*api.ExportKeyReply, error) {
	return answer(ctx, c, api.Control_ExportKey_FullMethodName, r, (*call).exportKey)
}

func (c caller) CheckAudit(ctx context.Context, r *api.CheckAuditRequest) (*api.CheckAuditReply, error) {
	return answer(ctx, c, api.Control_CheckAudit_FullMethodName, r, (*call).checkAudit)
}

func (c caller) ReportRefusal(ctx context.Context, r *api.ReportRefusalRequest) (*api.ReportRefusalReply, error) {
	return answer(ctx, c, api.Control_ReportRefusal_FullMethodName, r, (*call).reportRefusal)
}

func (c caller) SearchAudit(r *api.SearchAuditRequest, to grpc.ServerStreamingServer[api.SearchAuditReply]) error {
	return stream(c, api.Control_SearchAudit_FullMethodName, r, to, (*call).searchAudit)
}

func (c caller) ExportAudit(r *api.ExportAuditRequest, to grpc.ServerStreamingServer[api.AuditLines]) error {
	return stream(c, api.Control_ExportAudit_FullMethodName, r, to, (*call).exportAudit)
}

func (c caller) IdentityStatus(ctx context.Context, r *api.IdentityStatusRequest) (*api.IdentityStatusReply, error) {
	return answer(ctx, c, api.Control_IdentityStatus_FullMethodName, r, (*call).identityStatus)
}

func (c caller) RotateIdentity(ctx context.Context, r *api.RotateIdentityRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RotateIdentity_FullMethodName, r, (*call).rotateIdentity)
}

func (c caller) IssueIdentity(ctx context.Context, r *api.IssueIdentityRequest) (*api.IssueIdentityReply, error) {
	return answer(ctx, c, api.Control_IssueIdentity_FullMethodName, r, (*call).issueIdentity)
}

func (c caller) PushCharter(ctx context.Context, r *api.PushCharterRequest) (*api.CharterProgress, error) {
	return answer(ctx, c, api.Control_PushCharter_FullMethodName, r, (*call).pushCharter)
}

func (c caller) ReadCharter(ctx context.Context, r *api.ReadCharterRequest) (*api.ReadCharterReply, error) {
	return answer(ctx, c, api.Control_ReadCharter_FullMethodName, r, (*call).readCharter)
}

func (c caller) VerifyZone(r *api.VerifyZoneRequest, to grpc.ServerStreamingServer[api.VerifyZoneReply]) error {
	return stream(c, api.Control_VerifyZone_FullMethodName, r, to, (*call).verifyZone)
}

func (c caller) AddBackupRecipient(ctx context.Context, r *api.AddBackupRecipientRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_AddBackupRecipient_FullMethodName, r, (*call).addBackupRecipient)
}

func (c caller) RemoveBackupRecipient(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return answer(ctx, c, api.Control_RemoveBackupRecipient_FullMethodName, r, (*call).removeBackupRecipient)
}

func (c caller) CreateBackup(client api.Control_CreateBackupServer) error {
	const method = api.Control_CreateBackup_FullMethodName
	s, err := c.server.decide(c.actor, method, nil)
	if err == nil {
		err = s.recordDenial(method, nil, s.createBackup(client))
	}
	return api.Error(err)
}

// answer is a typed wrapper around caller.answer.
func answer[Q, R proto.Message](ctx context.Context, c caller, method string, r Q, do func(*call, context.Context, Q) (R, error)) (R, error) {
	var none R
	reply, err := c.answer(ctx, method, r, none.ProtoReflect().New().Interface(), func(s *call, ctx context.Context, r proto.Message) (proto.Message, error) {
		return do(s, ctx, r.(Q))
	})
	if err != nil {
		return none, api.Error(err)
	}
	return reply.(R), nil
}

// stream authorises a streaming call and runs it on this manager.
func stream[Q proto.Message, R any](c caller, method string, r Q, to grpc.ServerStreamingServer[R], do func(*call, context.Context, Q, func(*R) error) error) error {
	s, err := c.server.decide(c.actor, method, r)
	if err == nil {
		err = s.recordDenial(method, r, do(s, to.Context(), r, to.Send))
	}
	return api.Error(err)
}

// execStream is the manager's end of a call of Exec or Attach.
type execStream = grpc.BidiStreamingServer[api.ExecInput, api.ExecOutput]

// converse authorises a call of Exec or Attach by its first message, and runs it on this manager.
func converse(c caller, method string, from execStream, do func(*call, execStream, *api.ExecStart) error) error {
	first, err := from.Recv()
	if err != nil {
		return api.Error(err)
	}
	s, err := c.server.decide(c.actor, method, first.GetStart())
	if err == nil {
		err = s.recordDenial(method, first.GetStart(), do(s, from, first.GetStart()))
	}
	return api.Error(err)
}
