"""Sets the permissions of files on Windows.

On Windows, the POSIX mode does not control access. By default, a new file inherits its access list
from its folder.
"""

from __future__ import annotations

import ctypes
import os
import sys
from ctypes import wintypes

assert sys.platform == "win32"

import msvcrt  # noqa: E402 - only Windows has it

_advapi32 = ctypes.WinDLL("advapi32", use_last_error=True)
_kernel32 = ctypes.WinDLL("kernel32", use_last_error=True)
_kernel32.CreateFileW.restype = wintypes.HANDLE

_OWN_TOKEN = wintypes.HANDLE(-4)  # The constant pseudo-handle that ``GetCurrentProcessToken`` returns.
_INVALID_HANDLE = wintypes.HANDLE(-1).value
_TOKEN_USER = 1
_SDDL_REVISION = 1
_GENERIC_WRITE = 0x40000000
_WRITE_DAC = 0x40000
_WRITE_OWNER = 0x80000
_OWNER_INFORMATION = 1
_ACCESS_LIST_INFORMATION = 4
_MAX_DESCRIPTOR_BYTES = 128 * 1024  # ample, because an access list has at most 64 KiB
_CREATE_NEW = 1
_FILE_ATTRIBUTE_NORMAL = 0x80
_ACCESS_ALLOWED = 0  # The first byte of an entry in an access list that grants rights.
_USER_OFFSET = 8  # Where such an entry has its security identifier.
_SYSTEM_USER = "S-1-5-18"


class _SecurityAttributes(ctypes.Structure):
    _fields_ = (("size", wintypes.DWORD), ("descriptor", wintypes.LPVOID), ("is_inherited", wintypes.BOOL))


def create_private(path: str) -> int:
    """Return a descriptor for writing, to a file that only this user may open.

    Raises OSError, also if the file exists.
    """
    # In Windows' SDDL syntax, "P" means that nothing is inherited from the folder, and "A;;FA"
    # grants full access to the user.
    rules = f"D:P(A;;FA;;;{_own_user()})"
    descriptor = wintypes.LPVOID()
    parse = _advapi32.ConvertStringSecurityDescriptorToSecurityDescriptorW
    _check(parse(rules, _SDDL_REVISION, ctypes.byref(descriptor), None))
    try:
        attributes = ctypes.byref(_SecurityAttributes(ctypes.sizeof(_SecurityAttributes), descriptor, False))
        access = _GENERIC_WRITE | _WRITE_DAC | _WRITE_OWNER
        handle = _kernel32.CreateFileW(path, access, 0, attributes, _CREATE_NEW, _FILE_ATTRIBUTE_NORMAL, None)
        _check(handle != _INVALID_HANDLE)
    finally:
        _kernel32.LocalFree(descriptor)
    return msvcrt.open_osfhandle(handle, os.O_WRONLY | os.O_NOINHERIT)


def copy_rights(path: str, descriptor: int) -> None:
    """Copy the access list and the owner of ``path`` to a file from ``create_private``.

    Either is skipped if the user may not set it, or if the file system does not support it.
    """
    handle = wintypes.HANDLE(msvcrt.get_osfhandle(descriptor))
    rights = ctypes.create_string_buffer(_MAX_DESCRIPTOR_BYTES)
    for part in (_ACCESS_LIST_INFORMATION, _OWNER_INFORMATION):
        if _advapi32.GetFileSecurityW(path, part, rights, len(rights), ctypes.byref(wintypes.DWORD())):
            _advapi32.SetKernelObjectSecurity(handle, part, rights)


def is_private(path: str) -> bool:
    """Return whether the access list grants rights only to this user and to Windows itself."""
    rights = ctypes.create_string_buffer(_MAX_DESCRIPTOR_BYTES)
    if not _advapi32.GetFileSecurityW(
        path, _ACCESS_LIST_INFORMATION, rights, len(rights), ctypes.byref(wintypes.DWORD())
    ):
        return False
    is_present, is_default, entries = wintypes.BOOL(), wintypes.BOOL(), wintypes.LPVOID()
    _check(_advapi32.GetSecurityDescriptorDacl(rights, *map(ctypes.byref, (is_present, entries, is_default))))
    if not entries:  # Without an access list, everybody has all rights.
        return False
    users = set()
    index, entry = 0, wintypes.LPVOID()
    while _advapi32.GetAce(entries, index, ctypes.byref(entry)) and entry.value:
        if ctypes.string_at(entry.value, 1)[0] == _ACCESS_ALLOWED:
            users.add(_identifier_at(entry.value + _USER_OFFSET))
        index += 1
    return users <= {_own_user(), _SYSTEM_USER}


def _own_user() -> str:
    """Return the security identifier of this process's user, such as ``S-1-5-21-…``."""
    user = (wintypes.LPVOID * 32)()  # a pointer to the identifier, followed by the identifier
    size = wintypes.DWORD()
    _check(_advapi32.GetTokenInformation(_OWN_TOKEN, _TOKEN_USER, user, ctypes.sizeof(user), ctypes.byref(size)))
    return _identifier_at(user[0])


def _identifier_at(address: int | None) -> str:
    text = wintypes.LPWSTR()
    _check(_advapi32.ConvertSidToStringSidW(wintypes.LPVOID(address), ctypes.byref(text)))
    try:
        return str(text.value)
    finally:
        _kernel32.LocalFree(text)


def _check(has_succeeded: object) -> None:
    if not has_succeeded:
        raise ctypes.WinError(ctypes.get_last_error())
