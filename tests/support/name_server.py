"""A name server that never responds."""

SILENT_NAME_SERVER = """
import socket, time
look_up = socket.getaddrinfo
def getaddrinfo(host, *rest, **options):
    if host == "silent.invalid":
        open("asked", "w").close()
        time.sleep(60)
    return look_up(host, *rest, **options)
socket.getaddrinfo = getaddrinfo
"""
