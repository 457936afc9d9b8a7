"""Plays Duo's service for pam_duo 1.11, on localhost:4443. Arguments: a file with certificate and key, and the seconds
after which a push is approved. Passcodes are refused."""

import ssl
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs

Document = dict[str, "str | Document"]
MENU = "Duo two-factor login\n\nEnter a passcode or select an option:\n\n 1. Duo Push to XXX-XXX-0100\n\nPasscode or option (1-1): "
announced: set[str] = set()


def encode(document: Document) -> bytes:
    """See bsonspec.org."""
    content = b""
    for name, value in document.items():
        if isinstance(value, str):
            text = value.encode() + b"\0"
            content += b"\2" + name.encode() + b"\0" + len(text).to_bytes(4, "little") + text
        else:
            content += b"\3" + name.encode() + b"\0" + encode(value)
    return (len(content) + 5).to_bytes(4, "little") + content + b"\0"


def respond(path: str, fields: dict[str, list[str]]) -> Document:
    if "preauth" in path:
        return {"result": "auth", "prompt": MENU, "factors": {"default": "push", "1": "push"}}
    transaction = fields["txid"][0] if "status" in path else f"{fields['auto'][0]}-{time.monotonic_ns()}"
    # For sshd, the module waits for the result in its first request.
    if fields.get("async") == ["1"]:
        return {"txid": transaction}
    if not transaction.startswith("push-"):
        return {"result": "deny", "status": "Incorrect passcode."}
    if "status" in path and transaction not in announced:
        announced.add(transaction)
        return {"status": "Pushed a login request to your device..."}
    time.sleep(float(sys.argv[2]))
    return {"result": "allow", "status": "Success. Logging you in..."}


class Service(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        body = encode({"stat": "OK", "response": respond(path, parse_qs(query + form))})
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET


ThreadingHTTPServer.request_queue_size = 128
server = ThreadingHTTPServer(("127.0.0.1", 4443), Service)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(sys.argv[1])
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
print("the service is ready", flush=True)
server.serve_forever()
