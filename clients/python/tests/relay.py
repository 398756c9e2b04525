"""A proxy in front of the node, which shows and changes what travels on the stream."""

import contextlib
import os
import socket
import threading
import time

import conch
from conch._codec import _decode, _encode, _varint

DROP = object()  # the result of a hook that discards a request or a response
GREETING, MESSAGE = b"DRPC!!!1", 2


def read_varint(file):
    number = shift = 0
    while (byte := file.read(1)) and byte[0] > 127:
        number, shift = number | (byte[0] & 127) << shift, shift + 7
    return number | byte[0] << shift if byte else 0


def read_packets(file):
    """Yield the kind and the payload of each DRPC packet."""
    payload = b""
    while flags := file.read(1):
        _, _, size = (read_varint(file) for _ in range(3))
        payload += file.read(size)
        if flags[0] & 1:
            yield flags[0] >> 1, payload
            payload = b""


def rejecting(operation, code, times=10**9, **details):
    """Return a hook that responds to an operation with an error, so many times."""
    remaining = iter(range(times))

    def reject(seen, _):
        if seen == operation and next(remaining, None) is not None:
            raise conch.ConchError(code, "injected", details)

    return reject


class Peer:
    """One side of a relayed connection."""

    def __init__(self, connection):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket, self._packets, self._lock = connection, 0, threading.Lock()

    def send(self, kind, payload):
        with self._lock:
            self._packets += 1
            self.socket.sendall(bytes((kind << 1 | 1, 1)) + _varint(self._packets) + _varint(len(payload)) + payload)

    def shut_down(self):
        with contextlib.suppress(OSError):
            self.socket.shutdown(socket.SHUT_RDWR)


class Relay:
    """While the relay is cut, it closes every connection. It delays each message by half a round trip.

    on_request(operation, fields) may change the fields, return DROP, or raise a ConchError to respond in the node's place.
    on_response(response) may change the response, or return DROP.
    """

    def __init__(self, round_trip=0, tls=None):
        self._delay, self._tls, self._cut = round_trip / 2, tls, False
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self.on_request = self.on_response = lambda *_: None
        self.operations = []  # of all requests
        self.accepted = 0
        self.clients = []  # the connections that are open
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                connection = self._listener.accept()[0]
                self.accepted += 1
                threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection):
        host, port = os.environ["CONCH_ENDPOINTS"].split(":")
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            stack.enter_context(connection)
            client = Peer(stack.enter_context(self._tls.wrap_socket(connection, server_side=True)) if self._tls else connection)
            node = Peer(stack.enter_context(socket.create_connection((host, int(port)))))
            self.clients.append(client)
            stack.callback(self.clients.remove, client)
            stack.callback(node.shut_down)
            requests = stack.enter_context(client.socket.makefile("rb"))
            if not self._cut and requests.read(len(GREETING)) == GREETING:
                node.socket.sendall(GREETING)
                threading.Thread(target=self._copy_responses, args=(node, client), daemon=True).start()
                self._copy_requests(requests, client, node)

    def _copy_requests(self, file, client, node):
        for kind, payload in read_packets(file):
            time.sleep(self._delay)
            if kind != MESSAGE:
                node.send(kind, payload)
            elif passed := [request for request in _decode("ClientFrames", payload)["requests"] if self._passes(request, client)]:
                node.send(kind, _encode("ClientFrames", {"requests": passed}))

    def _passes(self, request, client):
        operation = next(name for name in request if name != "id")
        self.operations.append(operation)
        try:
            return self.on_request(operation, request[operation]) is not DROP
        except conch.ConchError as e:
            error = {"code": e.code, "message": e.message, "definite": e.code != "UNKNOWN_OUTCOME", **e.details}
            client.send(MESSAGE, _encode("ServerFrames", {"responses": [{"id": request.get("id", 0), "error": error}]}))
            if operation == "hello":
                raise ConnectionAbortedError from e
            return False

    def _copy_responses(self, node, client):
        with contextlib.suppress(OSError, ValueError), node.socket.makefile("rb") as file:
            for kind, payload in read_packets(file):
                time.sleep(self._delay)
                if kind != MESSAGE:
                    client.send(kind, payload)
                elif passed := [r for r in _decode("ServerFrames", payload)["responses"] if self.on_response(r) is not DROP]:
                    client.send(kind, _encode("ServerFrames", {"responses": passed}))
        client.shut_down()

    def reject(self, *arguments, **options):
        self.on_request = rejecting(*arguments, **options)

    def push(self, event):
        for client in self.clients[:]:
            with contextlib.suppress(OSError):
                client.send(MESSAGE, _encode("ServerFrames", {"responses": [event]}))

    def disconnect(self):
        for client in self.clients[:]:
            client.shut_down()

    def cut(self):
        self._cut = True
        self.disconnect()

    def heal(self, on_request=lambda *_: None, on_response=lambda _: None):
        """End the cut, and replace the hooks."""
        self.on_request, self.on_response, self._cut = on_request, on_response, False

    def close(self):
        self.cut()
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
