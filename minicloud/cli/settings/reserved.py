"""The *reserved* environment variables, which a key may set only if the user passes ``--allow``.

``cloudctl run`` turns keys into environment variables. Somebody who can write those keys could set
``LD_PRELOAD``, for example, and so run code on every machine that reads them. Write access to a
prefix should not grant that power. No list of dangerous variables is complete, so ``--name-prefix``
is the safer protection.
"""

from __future__ import annotations

# The reserved names, grouped by what they control. A trailing ``*`` matches any text.
_PATTERNS_BY_EFFECT = {
    "which code runs": (
        # The system and its loader
        "PATH HOME LD_* DYLD_* GCONV_PATH GLIBC_TUNABLES LOCPATH NLSPATH XDG_CONFIG_HOME XDG_CONFIG_DIRS",
        "OPENSSL_CONF OPENSSL_ENGINES OPENSSL_MODULES",
        # Windows
        "COMSPEC PATHEXT SYSTEMROOT WINDIR USERPROFILE APPDATA LOCALAPPDATA PSMODULEPATH",
        # Shells. ENV is allowed: only an interactive shell reads it, and many programs use the
        # name.
        "SHELL BASH_ENV BASH_FUNC_* BASHOPTS SHELLOPTS IFS CDPATH PS4 PROMPT_COMMAND ZDOTDIR FPATH",
        # Programs that other programs start
        "EDITOR VISUAL PAGER BROWSER LESSOPEN LESSCLOSE SSH_ASKPASS SUDO_ASKPASS",
        "GIT_SSH GIT_SSH_COMMAND GIT_ASKPASS GIT_EDITOR GIT_PAGER GIT_EXEC_PATH GIT_EXTERNAL_DIFF",
        "GIT_PROXY_COMMAND GIT_TEMPLATE_DIR GIT_CONFIG*",
        # Languages
        "PYTHONPATH PYTHONHOME PYTHONSTARTUP PYTHONUSERBASE PYTHONWARNINGS PYTHONBREAKPOINT PYTHONINSPECT",
        "PYTHONEXECUTABLE PYTHONPLATLIBDIR PYTHONPYCACHEPREFIX",
        "NODE_OPTIONS NODE_PATH NPM_CONFIG_*",
        "CLASSPATH JAVA_HOME JAVA_OPTS JAVA_TOOL_OPTIONS JDK_JAVA_OPTIONS _JAVA_OPTIONS",
        "DOTNET_STARTUP_HOOKS DOTNET_ADDITIONAL_DEPS DOTNET_ROOT CORECLR_PROFILER* COR_PROFILER*",
        "RUBYOPT RUBYLIB GEM_HOME GEM_PATH BUNDLE_GEMFILE",
        "PERL5OPT PERL5LIB PERL5DB PERLLIB",
        "PHPRC PHP_INI_SCAN_DIR",
        "LUA_INIT* LUA_PATH* LUA_CPATH*",
    ),
    "which cluster is used": ("MINICLOUD_* CLOUDCTL_* AUTH_TOKEN CONSUL_HTTP_* CONSUL_CACERT CONSUL_CAPATH",),
    "which servers are reached or trusted": (
        "HTTP_PROXY HTTPS_PROXY ALL_PROXY HOSTALIASES",
        "SSL_CERT_FILE SSL_CERT_DIR CURL_CA_BUNDLE REQUESTS_CA_BUNDLE",
        "NODE_EXTRA_CA_CERTS NODE_TLS_REJECT_UNAUTHORIZED",
    ),
}

_EFFECTS = {
    pattern: effect for effect, lines in _PATTERNS_BY_EFFECT.items() for line in lines for pattern in line.split()
}

_LONGEST_PATTERN = max(map(len, _EFFECTS))


def effect_of(name: str) -> str:
    """Return what a reserved variable controls, such as "which code runs".

    The result is empty if the variable is not reserved.
    """
    # The comparison ignores case, as Windows does.
    name = name.upper()
    beginning = name[:_LONGEST_PATTERN]
    patterns = [name, *(f"{beginning[:length]}*" for length in range(1, len(beginning) + 1))]
    return next((_EFFECTS[pattern] for pattern in patterns if pattern in _EFFECTS), "")
