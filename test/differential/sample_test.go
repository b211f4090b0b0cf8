package differential

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/berth/berth/lookupclient/httproute"
)

// This sample of docs/routing.md is only compiled. It is here because the root module lacks gin.
func _(router *httproute.Router, authenticate func(http.Handler) http.Handler) {
	engine := gin.Default()
	engine.POST("/carts/:key/items", func(c *gin.Context) {
		a := httproute.Activation(c.Request.Context())
		c.String(http.StatusOK, "epoch %d", a.Epoch)
	})

	mux := http.NewServeMux()
	mux.Handle("/carts/{key}/", authenticate(router.Handler(httproute.PathValue("cart", "key"), httproute.Wrap(engine))))
	mux.Handle("/", engine)
}
