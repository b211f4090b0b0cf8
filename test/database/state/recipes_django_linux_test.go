package state

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// djangoSettings has a pool of one connection, so the ORM fails if the State takes any.
const djangoSettings = `
SECRET_KEY = "test"
ALLOWED_HOSTS = ["*"]
ROOT_URLCONF = "views"
DATABASES = {"default": dict(
    ENGINE="django.db.backends.postgresql", HOST="127.0.0.1", PORT=%d, USER=%q, NAME=%q,
    CONN_HEALTH_CHECKS=True, OPTIONS=dict(pool={"min_size": 1, "max_size": 1}, %s),
)}
`

const djangoViews = `
from berth_state import State
from django.db import connection
from django.http import JsonResponse
from django.urls import path

connect = %s
carts = State(connect, "cart", {"items": []})

def cart(request, key):
    if request.method == "GET":
        connection.cursor().execute("SELECT 1")
        return JsonResponse(carts.get(request.headers))
    item = request.body.decode()
    return JsonResponse(carts.update(request.headers, lambda cart: cart["items"].append(item)))

urlpatterns = [path("carts/<key>", cart)]
`

// djangoTests imports the views, which Django does before it switches to the test database.
const djangoTests = `
from unittest.mock import patch
from berth_state import State
from berth_state.testing import headers_for, memory
from django.test import TestCase
import views

class Carts(TestCase):
    def add(self):
        response = self.client.post("/carts/42", "tea", "text/plain", headers=headers_for("cart/42"))
        self.assertEqual(response.json(), {"items": ["tea"]})

    %s
    def test_in_memory(self):
        self.add()

    def test_in_test_database(self):
        self.addCleanup(views.carts.close)
        self.add()
`

var timeoutSetting = regexp.MustCompile(`\w+=\d[\d_]*`)

func djangoRecipes(t *testing.T, s *section, flask sample, postgres *database) {
	timeouts := strings.Join(timeoutSetting.FindAllString(flask.code, -1), ", ")
	views := fmt.Sprintf(djangoViews, s.span("lambda:"))
	newDjango := func(t *testing.T) *project {
		p := newProjectOn(t, postgres)
		p.env = append(p.env, "DJANGO_SETTINGS_MODULE=settings")
		p.write("settings.py", fmt.Sprintf(djangoSettings, p.network.address.Port, postgres.user, p.schema, timeouts))
		p.write("views.py", views)
		return p
	}

	t.Run("Django's pool", func(t *testing.T) {
		t.Parallel()
		p := newDjango(t)
		p.write("carts.py", "from django.core.wsgi import get_wsgi_application\napp = get_wsgi_application()\n")
		p.serve(flask.command)
		p.survivesFailover()
		p.wantItems("GET", "", "before", "after")
	})
	t.Run("Django's tests", func(t *testing.T) {
		t.Parallel()
		p := newDjango(t)
		p.write("tests.py", fmt.Sprintf(djangoTests, manualSection(t, "pytest and Django").span("@patch")))
		p.run("django test --noinput", "Ran 2 tests")

		// If the tests had used the real database, it would have their item.
		flask.serveIn(p)
		p.wantItems("POST", "first", "first")
	})
}
