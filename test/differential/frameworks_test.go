package differential

import (
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/go-chi/chi/v5"
	chimiddleware "github.com/go-chi/chi/v5/middleware"
	"github.com/labstack/echo/v5"
	echomiddleware "github.com/labstack/echo/v5/middleware"
	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
)

// framework is a web framework with its usual middleware.
type framework struct {
	name string
	// mount serves h below /lots/KEY/, and sets the path value "key".
	mount func(h http.Handler) http.Handler
	// buffered indicates that a handler can neither flush nor hijack.
	buffered bool
}

var frameworks = []framework{
	{name: "nethttp", mount: inServeMux},
	{name: "timeout", mount: inTimeoutHandler, buffered: true},
	{name: "csrf", mount: inFormCheck},
	{name: "otel", mount: inOtel},
	{name: "chi", mount: inChi},
	{name: "gin", mount: inGin},
	{name: "echo", mount: inEcho},
}

func inServeMux(h http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/lots/{key}/", h)
	return mux
}

func inTimeoutHandler(h http.Handler) http.Handler {
	return http.MaxBytesHandler(http.TimeoutHandler(inServeMux(h), time.Minute, ""), 32<<20)
}

// inFormCheck reads a field of the form, as middleware against CSRF does.
func inFormCheck(h http.Handler) http.Handler {
	return inServeMux(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Token", r.FormValue("csrf"))
		w.Header().Set("X-Frame-Options", "DENY")
		h.ServeHTTP(w, r)
	}))
}

func inOtel(h http.Handler) http.Handler { return otelhttp.NewHandler(inServeMux(h), "lots") }

func inChi(h http.Handler) http.Handler {
	chi.RegisterMethod("PROPFIND")
	mux := chi.NewRouter()
	mux.Use(chimiddleware.RequestID, chimiddleware.Recoverer, chimiddleware.NoCache, chimiddleware.Compress(1))
	mux.Handle("/lots/{key}/*", h)
	return mux
}

func inGin(h http.Handler) http.Handler {
	gin.SetMode(gin.ReleaseMode)
	engine := gin.New()
	engine.UseRawPath = true
	engine.Use(gin.LoggerWithWriter(io.Discard), gin.RecoveryWithWriter(io.Discard))
	engine.Match(methods, "/lots/:key/*rest", func(c *gin.Context) {
		c.Request.SetPathValue("key", c.Param("key"))
		h.ServeHTTP(c.Writer, c.Request)
	})
	return engine
}

func inEcho(h http.Handler) http.Handler {
	e := echo.New()
	e.Logger = slog.New(slog.DiscardHandler)
	e.Use(echomiddleware.Recover(), echomiddleware.Secure(), echomiddleware.Decompress())
	e.Use(echomiddleware.GzipWithConfig(echomiddleware.GzipConfig{Level: 1}))
	e.Any("/lots/:key/*", func(c *echo.Context) error {
		c.Request().SetPathValue("key", c.Param("key"))
		h.ServeHTTP(c.Response(), c.Request())
		return nil
	})
	return e
}
