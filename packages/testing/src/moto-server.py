"""Serves moto's SQS and SNS: python moto-server.py HOST PORT.

Moto's own server differs from AWS where a broker's tests would notice, so this one corrects it after the Amazon SQS
Developer Guide:

- Requests run one at a time, and a long poll looks again each time. Otherwise two receivers can get one message group.
- All messages whose visibility timeout has ended come back together. Otherwise the last of a group overtakes the first.
- The clock stands still while a request runs. Otherwise a timeout can end in the middle of a receive, with the same result.
- A receipt handle that is old or has expired is refused.
- A deduplication id counts for five minutes, also after its message was deleted.
- A message with a character that XML forbids is refused.
- Connections are kept alive, so that they can fall silent.
"""

import collections
import functools
import io
import re
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import moto
import moto.backends
import moto.core.responses
import moto.sqs.models
from moto.moto_server.werkzeug_app import DomainDispatcherApplication, create_backend_app
from moto.sns.exceptions import InvalidParameterValue
from moto.sns.models import SNSBackend
from moto.sqs.exceptions import ReceiptHandleIsInvalid
from moto.sqs.models import Queue, SQSBackend

FORBIDDEN = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")
DEDUPLICATION_SECONDS = 300
POLL_SECONDS = 0.25

turn = threading.Lock()
# By the name of a queue, the long polls that wait for its next change.
polls = collections.defaultdict(lambda: threading.Condition(turn))
sent_at = {}
now_ms = time.time() * 1000


def read_clock():
    global now_ms
    now_ms = time.time() * 1000


def wraps(owner):
    def replace(wrapper):
        original = getattr(owner, wrapper.__name__)
        setattr(owner, wrapper.__name__, lambda *args, **named: wrapper(original, *args, **named))

    return replace


def check_receipt(queue, handle):
    if not any(one.receipt_handle == handle and not one.visible for one in queue.pending_messages):
        raise ReceiptHandleIsInvalid()


@wraps(SQSBackend)
def receive_message(original, self, name, count, wait_seconds, *rest):
    until = time.monotonic() + wait_seconds
    while True:
        queue = self.get_queue(name)
        queue.pending_messages.difference_update([one for one in queue.pending_messages if one.visible])
        messages = original(self, name, count, 0, *rest)
        left = until - time.monotonic()
        if messages or left <= 0:
            return messages
        polls[name].wait(min(left, POLL_SECONDS))
        read_clock()


@wraps(SQSBackend)
def change_message_visibility(original, self, queue_name, receipt_handle, visibility_timeout):
    check_receipt(self.get_queue(queue_name), receipt_handle)
    polls[queue_name].notify_all()
    return original(self, queue_name, receipt_handle, visibility_timeout)


@wraps(Queue)
def delete_message(original, self, handle):
    if handle not in self.deleted_messages:
        check_receipt(self, handle)
    polls[self.name].notify_all()
    return original(self, handle)


@wraps(Queue)
def add_message(original, self, message):
    if message.deduplication_id:
        name, now = (self.name, message.deduplication_id), time.monotonic()
        if name in sent_at and now - sent_at[name] < DEDUPLICATION_SECONDS:
            return
        sent_at[name] = now
    self._messages.append(message)
    polls[self.name].notify_all()


@wraps(SNSBackend)
def publish(original, self, message, *rest, **named):
    if FORBIDDEN.search(message):
        raise InvalidParameterValue("Invalid parameter: Message contains invalid characters")
    return original(self, message, *rest, **named)


moto.sqs.models.unix_time_millis = lambda: now_ms

# Moto's own versions of these functions take more than half of the time of a request.
MODULES = list(moto.backends.list_of_moto_modules())
moto.backends.list_of_moto_modules = lambda: MODULES
moto.sqs.models.camelcase_to_underscores = functools.cache(moto.sqs.models.camelcase_to_underscores)
moto.core.responses.method_names_from_class = functools.cache(moto.core.responses.method_names_from_class)

application = DomainDispatcherApplication(create_backend_app)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        self.answer("200 OK", [], f"moto {moto.__version__}".encode())

    def do_POST(self):
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            return
        environ = {"HTTP_" + name.upper().replace("-", "_"): value for name, value in self.headers.items()}
        environ.update(
            {
                "REQUEST_METHOD": "POST",
                "PATH_INFO": self.path,
                "CONTENT_TYPE": self.headers.get("Content-Type", ""),
                "CONTENT_LENGTH": str(length),
                "wsgi.input": io.BytesIO(body),
                "wsgi.errors": sys.stderr,
                "wsgi.url_scheme": "http",
            }
        )
        head = []
        with turn:
            read_clock()
            text = b"".join(application(environ, lambda *given: head.extend(given)))
        self.answer(head[0], head[1], text)

    def answer(self, status, headers, body):
        self.send_response_only(int(status[:3]))
        for name, value in headers:
            if name.lower() != "content-length":
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    request_queue_size = 1024

    def handle_error(self, request, address):
        if not isinstance(sys.exc_info()[1], ConnectionError):
            super().handle_error(request, address)


# Moto loads a service at its first request, which would use up that request's deadline.
for service in ("sqs", "sns"):
    application.app_instances[service] = create_backend_app(service)
Server((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
