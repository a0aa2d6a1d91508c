"""What a template sees, what it prints, and which mistakes are errors."""

import re

import click
import pytest
import yaml

from tests.support import document
from tests.unit.cli.templates.rendering import compiled, error_of, render, rendered_by, stored


@pytest.mark.parametrize(
    ("source", "result"),
    [
        (
            "{{ PORT | int + 1 }} {{ PORT | float / 2 }} {{ PORT | int == 443 }} {{ DEBUG | bool }}",
            "444 221.5 true false",
        ),
        ("{{ (PORT | int * 0.75) | int }} {{ PORT | int(0) }} {{ '644' | int(base=8) }}", "332 443 420"),
        ("{{ PORTS | from_json | join(' ') }} {{ (LIMITS | from_json).cpu }}", "8071 8072 2"),
        ("{{ LIMITS | from_json | tojson(1) }}", '{\n "cpu": 2,\n "disk": null\n}'),
        ("{{ NAME | split | map('upper') | tojson }} {{ 'a,b' | split(',') | last }}", '["WEB", "ONE"] b'),
        ("{{ EMPTY or 'x' }} {{ DEBUG or 'x' }} {{ EMPTY or EMPTY or 0 or 5 }}", "x false 5"),
        ("{{ EMPTY | default('y', true) }} {{ EMPTY | d('y') }}{{ limit | default(7) }}", "y 7"),
        ("{{ 'web' in NAME }} {{ NAME[:3] }} {{ NAME[0] }} {{ NAME | length }} {{ PORTS[1:5] }}", "true web w 7 8071"),
        ("{{ NAME.split(' ')[1].upper() }} {{ NAME | replace(' ', '_') }} {{ NAME | title }}", "ONE web_one Web One"),
        ("{{ DEBUG == 'false' }} {{ NAME in ['a', 'web one'] }} {{ NAME is none }}", "true true false"),
        ("{{ NAME is iterable }} {{ NAME is string }} {{ OTHER is defined }}", "true true false"),
        ("{{ 'ssl=' ~ SSL | bool }} {{ NAME + PORT }}{{ ',' if false }}", "ssl=true web one443"),
        ("{{ variables.PORT }} {{ variables.get('X', 1) }} {{ variables | first }}", "443 1 DB_HOST"),
        ("{{ folder('servers/') | join(' ') }} {{ folder('db').host }} {{ folder('').db.host }}", "eu eu-1 db1 db1"),
        ("{% for s in folder('servers/').values() if s.enabled | bool %}{{ s.ip }}{% endfor %}", "10.0.0.2"),
        ("{{ folder('servers/').values() | join(' ', attribute='ip') }}", "10.0.0.2 10.0.0.1"),
        ("{{ folder('spare/') | default({}) | length }} {{ folder('spare/') is defined }}", "0 false"),
        (
            "{% set n = namespace(sum=0) %}{% for i in range(3) %}{% set n.sum = n.sum + i %}{% endfor %}{{ n.sum }}",
            "3",
        ),
        # The template's own literals may have special characters.
        ("{{ '#' * 2 }} {{ X | default('a;b') }} {{ EMPTY or '$x' }} {{ ';' if SSL | bool }}", "## a;b $x ;"),
        ("{% set end = ';' %}{{ end }} {{ NAME ~ end }} {{ NAME + end }}", "; web one; web one;"),
        ("{{ PORTS | from_json | join(';') }} {{ NAME | replace(' ', '&') }}", "8071;8072 web&one"),
        ("{{ '%s;' | format(PORT) }} {% for each in ['<', '>'] %}{{ each }}{% endfor %}", "443; <>"),
        ("{% macro m(x) %}a: {{ x | tojson }}\nb{% endmacro %}{{ m(NAME) | indent(1) }}", 'a: "web one"\n b'),
        ("{{ '%s;' % PORT }} {{ '{};'.format(PORT) }} {{ NAME.replace(' ', ';') }}", "443; 443; web;one"),
        ("{{ ';'.join(HOSTS | from_json) }}", "a b;c"),
        ("{% with p = PORT | int %}/?a={{ p }}{% endwith %}", "/?a=443"),
        ("{% set block %}{{ NAME | shell }};{% endset %}{{ block }}", "'web one';"),
        ("{% set block | replace('x', PORT) %}:x{% endset %}{{ block }}", ":443"),
        ("{% set block | replace('x', X | default(80)) %}:x{% endset %}{{ block }}", ":80"),
        ("{% filter replace('x', NAME) | replace('y', ';') | indent(1) %}#x\ny{% endfilter %}", "#web one\n ;"),
        ("{% filter replace('x', PASSWORD | urlencode) %}#x{% endfilter %}", "#hunter2%22%23"),
        ("{% filter replace('x', PASSWORD) | urlencode %}x{% endfilter %}", "hunter2%22%23"),
        ("{% filter replace(PASSWORD, '') %}x;{% endfilter %}", "x;"),
        ("{% filter format(PORT | int) %}%d;{% endfilter %}", "443;"),
        ("{{ '<' + PORT + '>' }} {{ X | default('$a') ~ ';' }} {{ ('$A_' ~ PORT) | lower }}", "<443> $a; $a_443"),
        (
            "{% set n = namespace(s='') %}{% for i in [1, 2] %}{% set n.s = n.s ~ i ~ ';' %}{% endfor %}{{ n.s }}",
            "1;2;",
        ),
        ("{{ '%-4s' | format(PORT) }}|{{ PORT.rjust(4) }}|{{ PORT | center(5) }}", "443 | 443| 443 "),
        ("{{ '%(host)s;' % folder('db/') }} {{ '%(a)s;' | format(a=PORT) }}", "db1; 443;"),
        ("{{ '%s %d' % (SSL | bool, SSL | bool) }} {{ '{}'.format(SSL | bool) }}", "true 1 true"),
        ("{{ X | default([]) | from_json | tojson }} {{ X | default(none) | from_json | tojson }}", "[] null"),
        ("{{ X | default(4) == 'auto' }} {{ PORT | int in [80, 443] }}", "false true"),
        # These keep a value escaped.
        ("{{ PASSWORD | safe | trim | indent }} {{ X | default(PASSWORD | safe) }}", 'hunter2"# hunter2"#'),
        ("{{ HOSTS | from_json | map('shell') | join(' ') }} {{ PASSWORD | shell or 'x' }}", "'a b' c 'hunter2\"#'"),
        ("{% autoescape true %}{{ PASSWORD | e }}{% endautoescape %}", "hunter2&#34;#"),
        # URLs and quotes.
        ("db://a:{{ PASSWORD | urlencode }}@{{ DB_HOST }}/{{ NAME }}", "db://a:hunter2%22%23@db1/web one"),
        ("http://h/?a={{ PORT | int + 1 }}&b={{ SSL | bool }}&c={{ NAME | safe }}", "http://h/?a=444&b=true&c=web one"),
        ("{% set n = NAME | urlencode %}/?a={{ n }}&b={{ 'x' if SSL | bool else 5 }}", "/?a=web%20one&b=x"),
        ("{% for p in [7] %}/?a={{ loop.index }}&b={{ p }}{% endfor %}", "/?a=1&b=7"),
        ("http://h/?{{ folder('db/') | urlencode }}", "http://h/?host=db1"),
        ("{% if DEBUG | bool %}http://h/?a=1{% else %}{{ DB_HOST }}{% endif %}", "db1"),
        ("sqlserver://{{ DB_HOST }};user=me@corp", "sqlserver://db1;user=me@corp"),
        ("{{ 'http://h/?a=1' if DEBUG | bool else DB_HOST }}", "db1"),
        ("http://{{ DB_HOST }}?mail=a@b", "http://db1?mail=a@b"),
        ('{"a": "b\\"", "c": {{ NAME | tojson }}, "d": "{{ NAME }}"}', '{"a": "b\\"", "c": "web one", "d": "web one"}'),
        ("# it's\n{{ NAME | tojson }}\n# it's", "# it's\n\"web one\"\n# it's"),
        # Line ends.
        ("{{ PORT }}\n", "443\n"),
        ("a\r\n{% if true -%}\r\n{{ PORT }}\r\n{#\r\n#}b\n\r\n{%- endif %}\r\nc\n", "a\r\n443\r\nb\r\nc\n"),
        ("{% raw %}\r\n{{ a }}\n{% endraw %}\r\n", "\r\n{{ a }}\n\r\n"),
    ],
)
def test_result(source, result):
    assert render(source) == result


@pytest.mark.parametrize(
    ("source", "remedy"),
    [
        ("{{ PATH }}", "reads PATH, which is not defined"),
        ("{{ {'a': 1}[PASSWORD] }}", "not defined"),
        ("{{ [MISSING] | tojson }}", "MISSING, which"),
        ("{{ port | default(80) }}", "Write PORT"),
        ("{{ dbHost is defined }}", "Write DB_HOST"),
        ("{{ variables['db.host'] | default('x') }}", "Write DB_HOST"),
        ("{{ variables.get('port', 80) }}", "Write PORT"),
        ("{{ folder('sevrers/') | length }}", "default({})"),
        ("{% for a, b in folder('sevrers/') | items %}{% endfor %}", "empty folder"),
        ("{{ folder('shop/servers') | default({}) | length }}", "remove 'shop/'"),
        ("{{ folder('/servers/') | default({}) | length }}", "remove '/'"),
        *[(f"{{{{ PASSWORD | {name} }}}}", "is not") for name in ("int", "int(5)", "float", "bool", "from_json")],
        *[(f"{{{{ {value} }}}}", "is not") for value in ("EMPTY | int", "'1.5' | int", "'nan' | float", "2 | bool")],
        ("{{ '[NaN]' | from_json | tojson }}", "not valid JSON"),
        *[
            (f"{{% if {condition} %}}{{% endif %}}", "X | bool")
            for condition in (
                "DEBUG",
                "not DEBUG",
                "EMPTY or DEBUG",
                "DEBUG and true",
                "DEBUG | lower",
                "DEBUG.strip()",
                "DEBUG ~ ''",
                "'%s' % DEBUG",
                "X | default('false')",
                "folder('servers/').eu.enabled",
                "(HOSTS | from_json)[0]",
                "folder('servers/').values() | selectattr('enabled') | list",
            )
        ],
        *[
            (f"{{{{ {test} }}}}", "compares a string")
            for test in ("PORT == 443", "1 < PORT", "PORT in [80, 443]", "SSL != true", "SSL is true", "PORTS == []")
        ],
        *[(f"{{{{ {test} }}}}", "compares a string") for test in ("SSL | bool == 'true'", "PORT | int in ['443']")],
        ("{{ {'a': 1}.b }}", "not defined"),
        ("{{ '%s' | format(1, a=2) }}", "only one kind"),
        ("{{ X | default('[]') | length }}", "from_json"),
        ("{{ PORT * 2 }}", "int or float"),
        ("{{ 2 * PORT }}", "int or float"),
        ("{{ PASSWORD + 1 }}", "wrong type"),
        ("{{ PORT | int / 0 }}", "ZeroDivisionError"),
        ("{% for each in NAME %}{% endfor %}", "split"),
        *[(f"{{{{ NAME | {name} | list }}}}", "split") for name in ("join", "map('int')", "select", "sort", "last")],
        *[(f"{{{{ {use} }}}}", "from_json") for use in ("PORTS | length", "'80' in PORTS", "PORTS[0]", "LIMITS.cpu")],
        *[
            (f"{{{{ {value} }}}}", "Add tojson")
            for value in ("PORTS | from_json", "folder('db/')", "(LIMITS | from_json).disk", "'' ~ (PORTS | from_json)")
        ],
        *[
            (f"{{% set disk = (LIMITS | from_json).disk %}}{{{{ {value} }}}}", "Add tojson")
            for value in ("disk | lower", "'%s' | format(disk)", "'{}'.format(disk)", "'%s' % [PORT | int]")
        ],
        *[
            (f"{{{{ {value} }}}}", "special character")
            for value in (
                "PASSWORD",
                "PASSWORD ~ ';'",
                "'%s;' % PASSWORD",
                "'%s%s;' % (PORT, PASSWORD)",
                "'{a};'.format(a=PASSWORD)",
                "';'.join([PASSWORD])",
                "PASSWORD.replace('x', ';')",
                "[PASSWORD, ';'] | join",
                "PASSWORD | replace('x', ';')",
                "'Bearer ' ~ NAME | tojson",
                "PASSWORD | tojson | upper",
                "PASSWORD | tojson | trim('\"')",
                "(PASSWORD | e)[:-1]",
                "NAME[:4]",
                "(NAME ~ '') | replace('one', '')",
                "'<' + PASSWORD + '>'",
                "'%(PASSWORD)s' % variables",
                "PORT.ljust(9, PASSWORD[-1])",
                "[NAME | tojson] | join ~ ';'",
            )
        ],
        ("{% macro m(x) %}{{ x }}{% endmacro %}{{ m(PASSWORD) }}", "{{ x }} prints a special character"),
        *[
            (f"{{% filter {call} %}}%s{{% endfilter %}}", f"{{% filter {call} %}} inserts a special character")
            for call in ("replace('s', PASSWORD)", "replace('s', new=PASSWORD) | indent", "format(PASSWORD)")
        ],
        ("{{ (PASSWORD ~ '$') | nginx }}", "cannot escape"),
    ],
)
def test_mistake_with_these_values(source, remedy):
    compiled(source)
    assert remedy in error_of(source)


@pytest.mark.parametrize(
    ("source", "remedy"),
    [
        *[
            (url, "Add urlencode")
            for url in (
                "db://{{ A }}@h",
                "db://me@corp:{{ A }}@h",
                "db://u{% if true %}:{{ A }}{% endif %}@h",
                "db://u:{% if true %}x{% elif false %}{{ A }}{% else %}y{% endif %}@h",
                "http://h/?flag&a={{ A }}",
                "http://h/?{{ A }}",
                "{{ BASE }}?a={{ A }}",
                "{{ BASE }}?flag&a={{ A }}",
                "{{ 'amqps://' if true else 'amqp://' }}u:{{ A }}@h",
                "{% for a in A %}{{ '?' if loop.first else '&' }}a={{ a }}{% endfor %}",
                "/?a={{ A | urlencode ~ B }}",
                "/?a={{ A | b64encode }}",
                "/?a={{ A | int if true else B }}",
                "{% set a = A | urlencode %}{% set a = B %}/?a={{ a }}",
            )
        ],
        ('a = "{{ A | tojson }}"', "Remove those"),
        ("a = 'x {{ A | shell | trim }} y'", "Remove those"),
        ('a "{{ A | nginx if true else 1 }}";', "Remove those"),
        ('{% set a = A | tojson %}a = "{{ a }}"', "Remove those"),
        ("{{ A | to_json }}", "Write tojson"),
        ("{{ A | to_nice_json }}", "Write tojson(2)"),
        ("{{ A | map('quote') }}", "Write shell"),
        ("{% if false %}{{ A | nothing }}{% endif %}", "unknown filter nothing"),
        ("{% if false %}{{ A is nothing }}{% endif %}", "unknown test nothing"),
        ("{% include 'other.j2' %}", "another file"),
        ("{{ A ", "not valid Jinja"),
    ],
)
def test_mistake_in_the_source(source, remedy):
    with pytest.raises(click.UsageError, match=f"^'app.j2', line 2: .*{re.escape(remedy)}"):
        compiled(f"first line\n{source}")


@pytest.mark.parametrize("character", [*"\"'`\\#;${}&<>\0\t\n\x7f\x85\u2028\u2029\udcff"], ids=ascii)
def test_each_special_character_needs_a_filter(character):
    assert "special character" in error_of("{{ A }}", {"a": f"a{character}b"})
    assert render("{{ A | safe }}", {"a": f"a{character}b"}) == f"a{character}b"


def test_ordinary_values_need_no_filter_unless_they_have_space_at_an_end():
    assert render("{{ A }}", {"a": "https://[::1]/a%20b?x=1, Grüße!"}) == "https://[::1]/a%20b?x=1, Grüße!"
    assert all("special character" in error_of("{{ A }}", {"a": value}) for value in (" a", "a ", "a\xa0"))


def test_an_error_names_the_line_and_only_the_tag_that_has_failed():
    source = (
        "{# a\nb #}{% raw %}{{ a }}{% endraw %}\n{{ PORT }} {% if true %}{{ PASSWORD |\n int }} {{ NAME }}{% endif %}"
    )
    assert error_of(source) == (
        "a template cannot be rendered: 'app.j2', line 3: {{ PASSWORD | int }} gets a value that is not a whole "
        "number. Correct the setting"
    )
    assert "line 3: {% elif DEBUG %} uses" in error_of("{% if false %}\n{{ PORT }}\n{% elif DEBUG %}\n{% endif %}")


def test_a_mistake_that_only_python_notices_is_a_usage_error():
    with pytest.raises(click.UsageError, match="repeats an argument"):
        compiled("{{ dict(a=1, a=2) | tojson }}")


def test_a_value_is_never_evaluated():
    assert render("{{ A | safe }}", {"a": "{{ 1 + 1 }}{# b #}"}) == "{{ 1 + 1 }}{# b #}"


def test_a_conversion_ignores_the_line_end_of_a_file():
    assert render("{{ A | int }} {{ B | bool }}", {"a": "\ufeff12\r\n", "b": "Yes\n"}) == "12 true"


@pytest.mark.parametrize("name", ["tojson", "e", "properties"])
def test_a_format_for_text_refuses_other_bytes(name):
    assert "use b64encode" in error_of(f"{{{{ A | {name} }}}}", {"a": "\udcff"})
    assert render("{{ A | b64encode }} {{ A | urlencode }}", {"a": "\udcff"}) == "/w== %FF"


def test_a_name_is_misspelled_if_it_lacks_the_name_prefix():
    assert "Write APP_PORT" in error_of("{{ PORT | default(80) }}", name_prefix="APP_")
    assert render("{{ APP_PORT }} {{ folder('db/').host }}", name_prefix="APP_") == "443 db1"


def test_a_function_of_jinja_does_not_pass_for_a_variable():
    assert "Write NAMESPACE" in error_of("{{ namespace | default('x') }}", {"namespace": "shop"})


def test_a_folder_has_the_values_of_the_overrides():
    values = stored({"db/host": "db1", "up/a-1": "1", "up/b": "2"}) | stored({"DB_HOST": "db2", "up/a.1": "3"}, "eu/")
    template = compiled("{{ folder('db/').host }} {{ folder('up/') | tojson }}")
    assert rendered_by(template, values) == 'db2 {"a.1": "3", "b": "2"}'


def test_a_folder_has_a_list_that_is_expanded():
    assert render("{{ PORTS_1 }} {{ folder().ports }}", expands_lists=True) == "8072 [8071, 8072]"


def test_a_name_that_is_a_key_and_a_folder_fails_only_where_both_are_read():
    settings = {"a/b": "1", "a/b/c": "2"}
    assert render("{{ folder('a/b/').c }} {{ A_B }}", settings) == "2 1"
    assert "'a/b', which is both" in error_of("{{ folder('a/') | tojson }}", settings)


def test_a_key_may_have_the_name_of_a_method():
    settings = {"site/update": "false", "site/items": "3"}
    site = "{% set site = folder('site/') %}"
    assert render(site + "{{ site.items }} {{ site.copy is defined }} {{ site.keys() | first }}", settings) == (
        "3 false items"
    )
    assert "X | bool" in error_of(site + "{% if site.update %}{% endif %}", settings)


def test_yaml_reads_a_float_with_an_exponent_as_a_number():
    source = "- {{ A | float }}\n- {{ [A | float, 1e20, 1.5e-9, '1e5', true] | tojson }}"
    assert yaml.safe_load(render(source, {"a": "0.00001"})) == [0.00001, [0.00001, 1e20, 1.5e-9, "1e5", True]]


def table_rows(heading):
    section = document.read("docs/templates.md").partition(heading)[2].partition("\n\n")[0]
    return [[cell.replace("\\|", "|") for cell in row.strip("| ").split(" | ")] for row in section.splitlines()[2:]]


def test_each_mistake_in_the_reference_is_an_error():
    settings = {"db/host": "db1", "db/password": "a#", "pool": "1", "debug": "false", "origins": "[]"}
    rows = table_rows("| mistake | example |")
    assert len(rows) > 10
    for _mistake, example, _remedy in rows:
        with pytest.raises(click.ClickException):
            rendered_by(compiled(example.strip("`")), stored(settings, "catalog/"))


def test_each_filter_in_the_reference_has_the_result_that_is_shown():
    rows = table_rows("| filter | use it for |")
    assert len(rows) == 7
    for name, _use, result in rows:
        assert render(f"{{{{ A | {name.strip('`')} }}}}", {"a": 'a "b"/é'}) == result.strip("`")
