package httpapi

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"slices"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcpeer "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/berth/berth/internal/rpcinfo"
	"github.com/berth/berth/lookupclient/apiv1"
	"github.com/berth/berth/raftnode/internal/api/apimsg"
	"github.com/berth/berth/raftnode/internal/httpapi/gateway"
)

// jsonAPI translates HTTP requests into the gRPC calls that berth.proto binds them to.
type jsonAPI struct {
	mux      *runtime.ServeMux
	conn     grpc.ClientConnInterface
	bindings map[string]httpBinding // by HTTP method and path pattern, as the gateway prints it
}

// httpBinding is the google.api.http option of a method.
type httpBinding struct {
	method     protoreflect.MethodDescriptor
	verb, path string
	hasBody    bool // fields that are not in the path are in the body, not the query
}

func newJSONAPI(conn grpc.ClientConnInterface, options ...runtime.ServeMuxOption) (*jsonAPI, error) {
	j := &jsonAPI{conn: outcomeConn{conn}, bindings: map[string]httpBinding{}}
	singleSegment := regexp.MustCompile(`\{(\w+)\}`)
	for _, b := range httpBindings() {
		j.bindings[b.verb+" "+singleSegment.ReplaceAllString(b.path, "{$1=*}")] = b
	}
	j.mux = runtime.NewServeMux(slices.Concat(options, []runtime.ServeMuxOption{
		runtime.WithMarshalerOption(runtime.MIMEWildcard, &compactJSON{}),
		runtime.WithUnescapingMode(runtime.UnescapingModeAllCharacters),
		runtime.WithErrorHandler(writeError),
		runtime.WithStreamErrorHandler(streamError),
		runtime.WithRoutingErrorHandler(writeRoutingError),
		runtime.WithDisablePathLengthFallback(), // never treat a POST as another method
		runtime.WithOutgoingHeaderMatcher(func(string) (string, bool) { return "", false }),
		runtime.WithIncomingHeaderMatcher(func(string) (string, bool) { return "", false }),
		runtime.WithMiddlewares(j.prepare),
	})...)
	ctx := context.Background()
	return j, errors.Join(
		gateway.RegisterPlacementsHandlerClient(ctx, j.mux, apiv1.NewPlacementsClient(j.conn)),
		gateway.RegisterMembersHandlerClient(ctx, j.mux, apiv1.NewMembersClient(j.conn)),
		gateway.RegisterKindsHandlerClient(ctx, j.mux, apiv1.NewKindsClient(j.conn)),
		gateway.RegisterRebalancerHandlerClient(ctx, j.mux, apiv1.NewRebalancerClient(j.conn)),
		gateway.RegisterBlocksHandlerClient(ctx, j.mux, apiv1.NewBlocksClient(j.conn)),
		gateway.RegisterJobsHandlerClient(ctx, j.mux, apiv1.NewJobsClient(j.conn)),
		gateway.RegisterSessionsHandlerClient(ctx, j.mux, apiv1.NewSessionsClient(j.conn)),
		gateway.RegisterLocksHandlerClient(ctx, j.mux, apiv1.NewLocksClient(j.conn)),
		gateway.RegisterClusterHandlerClient(ctx, j.mux, apiv1.NewClusterClient(j.conn)),
	)
}

// httpBindings returns the bindings in berth.proto.
func httpBindings() (list []httpBinding) {
	services := apiv1.File_lookupclient_apiv1_berth_proto.Services()
	for i := range services.Len() {
		methods := services.Get(i).Methods()
		for k := range methods.Len() {
			rule, _ := proto.GetExtension(methods.Get(k).Options(), annotations.E_Http).(*annotations.HttpRule)
			b := httpBinding{method: methods.Get(k), hasBody: rule.GetBody() != ""}
			switch p := rule.GetPattern().(type) {
			case *annotations.HttpRule_Get:
				b.verb, b.path = http.MethodGet, p.Get
			case *annotations.HttpRule_Post:
				b.verb, b.path = http.MethodPost, p.Post
			case *annotations.HttpRule_Patch:
				b.verb, b.path = http.MethodPatch, p.Patch
			case *annotations.HttpRule_Delete:
				b.verb, b.path = http.MethodDelete, p.Delete
			default:
				continue
			}
			list = append(list, b)
		}
	}
	return list
}

// ServeHTTP implements [http.Handler].
func (j *jsonAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !j.serveTrailingSlash(w, r) {
		j.mux.ServeHTTP(w, r)
	}
}

// prepare runs between the gateway's routing and its handler, when the method is known.
func (j *jsonAPI) prepare(next runtime.HandlerFunc) runtime.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, pathValues map[string]string) {
		pattern, _ := runtime.HTTPPattern(r.Context())
		b := j.bindings[r.Method+" "+pattern.String()]
		var inQuery protoreflect.MessageDescriptor
		if !b.hasBody {
			inQuery = b.method.Input()
		}
		query, err := canonicalQuery(r.URL.RawQuery, inQuery)
		if err != nil {
			j.fail(w, r, httpError(http.StatusBadRequest, "%v", err))
			return
		}
		r.URL.RawQuery = query
		if b.method.IsStreamingServer() {
			disableProxyBuffering(w)
			r = r.WithContext(context.WithValue(r.Context(), streamHeaderKey{}, w.Header()))
		}
		next(w, r, pathValues)
	}
}

// disableProxyBuffering makes nginx forward a stream as it comes. By default it waits until a
// buffer is full.
func disableProxyBuffering(w http.ResponseWriter) { w.Header().Set("X-Accel-Buffering", "no") }

// fail responds with an error.
func (j *jsonAPI) fail(w http.ResponseWriter, r *http.Request, err error) {
	writeRequestError(j.mux, w, r, err)
}

func writeRequestError(mux *runtime.ServeMux, w http.ResponseWriter, r *http.Request, err error) {
	_, m := runtime.MarshalerForRequest(mux, r)
	runtime.HTTPError(r.Context(), mux, m, w, r, err)
}

func writeRoutingError(_ context.Context, mux *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, code int) {
	writeRequestError(mux, w, r, routingError(r, code))
}

// writeError writes the gateway's error response and adds the Berth-Reason and Retry-After headers.
// If the gateway itself rejected the request, the reason is INVALID_ARGUMENT.
func writeError(ctx context.Context, mux *runtime.ServeMux, m runtime.Marshaler, w http.ResponseWriter, r *http.Request, err error) {
	form, ok := errors.AsType[*runtime.HTTPStatusError](err)
	if ok {
		err = form.Err
	}
	if reason, _, _ := apiv1.ReasonOf(err); reason == "" && (form != nil || status.Code(err) == codes.InvalidArgument) {
		err = apiv1.Status(apiv1.ReasonInvalidArgument, status.Convert(err).Message(), nil, 0).Err()
	}
	setErrorHeaders(w.Header(), err)
	err = apimsg.FitError(err)
	if form != nil {
		err = &runtime.HTTPStatusError{HTTPStatus: form.HTTPStatus, Err: err}
	}
	runtime.DefaultHTTPErrorHandler(ctx, mux, m, w, r, err)
}

// streamHeaderKey is the context key of a stream's response header.
type streamHeaderKey struct{}

// streamError returns the last message of a stream that has failed. The gateway does not call
// writeError for it. The headers take effect only if it is also the first message.
func streamError(ctx context.Context, err error) *status.Status {
	if header, ok := ctx.Value(streamHeaderKey{}).(http.Header); ok {
		setErrorHeaders(header, err)
	}
	return status.Convert(err)
}

// setErrorHeaders sets Berth-Reason and Retry-After, if err has a reason and a retry hint.
func setErrorHeaders(header http.Header, err error) {
	reason, _, retry := apiv1.ReasonOf(err)
	if reason == "" {
		return
	}
	header.Set("Berth-Reason", string(reason))
	if retry > 0 {
		header.Set("Retry-After", "1") // HTTP allows only whole seconds
	}
}

// outcomeConn reports a write that failed without a reason as OUTCOME_UNKNOWN. Otherwise a server
// that stops during the call would respond with a bare 503, which looks like a rejection.
type outcomeConn struct{ grpc.ClientConnInterface }

// Invoke implements [grpc.ClientConnInterface].
func (c outcomeConn) Invoke(ctx context.Context, method string, req, resp any, options ...grpc.CallOption) error {
	var server grpcpeer.Peer // set if the call was sent on a connection
	err := c.ClientConnInterface.Invoke(ctx, method, req, resp, append(options, grpc.Peer(&server))...)
	if server.Addr == nil || !rpcinfo.Of(method).Write || !apiv1.HidesOutcome(err) {
		return err
	}
	message := "the write may have been applied: " + status.Convert(err).Message()
	return apiv1.Status(apiv1.ReasonOutcomeUnknown, message, nil, 0).Err()
}
