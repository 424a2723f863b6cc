"""A Django application for web_client.py and the trial of paths."""

import hashlib
import time

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, HttpResponseRedirect, JsonResponse, StreamingHttpResponse
from django.middleware.csrf import get_token
from django.urls import path, re_path
from django.views.decorators.csrf import csrf_protect

settings.configure(ROOT_URLCONF=__name__, SECRET_KEY="test", ALLOWED_HOSTS=["app.test"])


def echo(request):
    seen = [request.method, request.META["RAW_URI"], request.build_absolute_uri(), request.COOKIES]
    return JsonResponse(seen, safe=False)


def upload(request):
    return HttpResponse(hashlib.sha256(request.META["wsgi.input"].read()).hexdigest())


def login(request):
    response = HttpResponseRedirect(request.build_absolute_uri("/echo"))
    response.set_cookie("a", "1")
    response.set_cookie("b", "2")
    return response


def wait(request):
    time.sleep(int(request.GET["seconds"]))
    return HttpResponse("done")


def events(request):
    def stream():
        yield "data: first\n\n"
        time.sleep(int(request.GET["seconds"]))
        yield "data: last\n\n"

    return StreamingHttpResponse(stream(), content_type="text/event-stream")


@csrf_protect
def form(request):
    return HttpResponse(request.POST["name"] if request.method == "POST" else get_token(request))


def area(name):
    return lambda request: HttpResponse(headers={"x-area": name})


urlpatterns = [
    re_path(r"^echo", echo),
    *(path(view.__name__, view) for view in [upload, login, wait, events, form]),
    re_path(r"^admin/public(?:/|\Z)", area("open")),
    re_path(r"^(?:admin|api/private)(?:/|\Z)", area("guarded")),
    re_path(r"", area("open")),
]
application = get_wsgi_application()
