"""The expressions of APPLY and FILTER: their grammar, their functions, and their limits."""

import calendar
import math
import time
from random import Random

import pytest

from trivet_node.search.aggregation import dates
from trivet_node.search.aggregation.parser import MAX_EXPRESSION_BYTES, MAX_NESTING, parse_condition, parse_expression
from trivet_node.search.aggregation.selection import Selection
from trivet_node.search.aggregation.values import Fields, number_text
from trivet_node.values.progress import PROGRESS
from trivet_wire.errors import CommandError

# The time is Tuesday, 6 February 2018, 18:56:30 UTC.
ROW: Fields = {
    b"n": 3.0,
    b"digits": b"10",
    b"word": b"Hello",
    b"empty": b"",
    b"null": None,
    b"time": 1517943390.0,
    b"first-name": b"Ann",
    b"prices": Selection(5.0, b"[5,7]"),
}


def value(text: str) -> object:
    """Return the result as a reply shows it."""
    result = parse_expression(text.encode()).root.evaluate(ROW)
    if isinstance(result, float):
        result = number_text(result)
    return result.decode() if isinstance(result, bytes) else result


def error(text: str) -> str:
    with pytest.raises(CommandError) as caught:
        value(text)
    return caught.value.text.decode()


def check(cases: dict[str, object]) -> None:
    assert {text: value(text) for text in cases} == cases


def test_precedence_and_grouping():
    check({"1+2*3": "7", "(1+2)*3": "9", "8-2-1": "5", "8/2/2": "2", "2^3^2": "512", "2*3^2": "18", "-2^2": "4"})
    check({"@n-1": "2", "@n - -1": "4", "@n+1": "4", "7%4*2": "6", "1e2+2.5E-1": "100.25", "1+1==2": "1"})
    check({"1||0&&0": "1", "(1||0)&&0": "0", "!1==2": "1", "!0&&0": "0", "1+!0": "2", "!!5": "5"})


def test_arithmetic_never_fails_on_numbers():
    check({"1/0": "inf", "-1/0": "-inf", "0/0": "nan", "inf-inf": "nan", "1/inf": "0", "1e308*10": "inf"})
    check({"5.5%2": "1.5", "-5%3": "-2", "1%0": "nan", "inf%2": "nan", "2%inf": "2"})
    check({"0^-1": "inf", "(0*-1)^-1": "-inf", "-8^0.5": "nan", "10^400": "inf", "-10^401": "-inf", "-1^inf": "1"})


def test_numbers_are_shown_whole_or_with_twelve_digits():
    check({"2/3": "0.666666666667", "2^53": "9007199254740992", "2^63": "9.22337203685e+18", "0*-1": "0"})
    check({"0-2^63": "-9223372036854775808"})


def test_a_text_is_a_number_where_it_meets_one():
    check({"@digits+1": "11", "@digits>9": "1", "@digits>'9'": "0", "@digits==10": "1", "@empty+1": "1"})
    check({"@word==1": "0", "@word!=1": "1", "@word<'hello'": "1", "@prices*2": "10"})
    assert error("@word+1") == "Could not convert value to a number"
    assert error("@word<1") == "Error converting string 'Hello' to number"


def test_null_and_truth():
    check({"NULL": None, "@null==NULL": "1", "@null==0": "0", "@null<-inf": "1", "''>NULL": "1"})
    check({"!@null": "1", "!@empty": "1", "!'0'": "0", "!(0/0)": "0", "!split('')": "1", "'a'&&2": "1"})


def test_a_missing_property_is_an_error_unless_it_is_not_evaluated():
    assert error("@gone>1").endswith("consider using EXISTS if applicable for gone")
    check({"exists(@gone)": "0", "exists(@null)": "1", "exists(@gone)&&@gone>1": "0", "1||@gone": "1"})
    check({"case(exists(@gone),@gone,'none')": "none", "case(@n,@n,@gone)": "3"})


def test_a_condition_of_an_index_takes_a_missing_property_as_false():
    texts = (b"@gone==1", b"@gone!=1", b"@gone==1||@n==3", b"!(@gone==1)", b"@gone||@n", b"@word+1")
    assert [parse_condition(text).accepts(ROW) for text in texts] == [False, False, True, True, True, False]
    assert parse_condition(b"@b>@a&&startswith(@__key,@b)").names == [b"b", b"a", b"__key"]


def test_quotes_and_escapes():
    check({r"'it\'s'": "it's", r'"a\"b"': 'a"b', r"'a\\b'": "a\\b", r"'a\nb'": r"a\nb", r"@first\-name": "Ann"})
    check({"'||'": "||", "strlen(')')": "1", "strlen('é')": "2"})


def test_mathematical_functions():
    check({"abs(-2)": "2", "ceil(1.2)": "2", "floor(-1.2)": "-2", "sqrt(16)": "4", "log2(8)": "3", "LOG(exp(2))": "2"})
    check({"log(0)": "-inf", "log(-1)": "nan", "sqrt(-1)": "nan", "exp(1000)": "inf", "floor(inf)": "inf"})
    check({"abs(@word)": "nan", "ceil(0/0)": "nan", "abs(@digits)": "10"})


def test_functions_of_texts():
    check({"upper(@word)": "HELLO", "lower('ÄB')": "Äb", "lower(1)": None, "startswith(@word,'He')": "1"})
    check({"substr(@word,1,3)": "ell", "substr(@word,-2,9)": "lo", "substr(@word,1,-1)": "ell"})
    check({"substr(@word,9,1)": "", "substr(@word,-9,2)": "", "substr(@word,0,inf)": "Hello"})
    check({"contains('aaaa','aa')": "3", "contains(@word,'l')": "2", "contains(@word,'')": "6"})
    check({"format('%s is 100%% %s',@n,@word)": "3 is 100% Hello", "format('%s',NULL)": "(null)"})
    check({"to_number('1.50')": "1.5", "to_str(1.5)=='1.5'": "1", "to_str(NULL)": ""})
    check({"split(' a, b,,c ')": (b"a", b"b", b"c"), "split('a-;b|c',';|','-')": (b"a", b"b", b"c")})


def test_functions_of_the_calendar():
    check({"minute(@time)": "1517943360", "hour(@time)": "1517940000", "day(@time)": "1517875200"})
    check({"month(@time)": "1517443200", "year(@time)": "2018", "monthofyear(@time)": "1", "dayofweek(@time)": "2"})
    check({"dayofmonth(@time)": "6", "dayofyear(@time)": "36", "day(-1)": None, "year(inf)": None, "day('x')": None})
    check({"timefmt(@time)": "2018-02-06T18:56:30Z", "timefmt(-1,'%F')": "1969-12-31", "timefmt(0,'')": None})
    check({"timefmt(@time,'%-d %s%%')": "6 1517943390%", "timefmt(0/0)": None})
    check({"timefmt(1e12)": "33658-09-27T01:46:40Z", "timefmt(-2^33,'%F %a')": "1697-10-17 Thu"})
    check({"parsetime('2018-02-06T18:56:30Z','%FT%TZ')": "1517943390", "parsetime('2018-13','%Y-%m')": None})
    check({"parsetime('6 feb 18  6:56 pm!','%d %b %y %I:%M %p')": "1517943360", "parsetime('x','')": "-2209075200"})


def test_numbers_in_a_time_are_read_as_by_glibc():
    check({"parsetime('1970-1-1 930','%F %H%M')": "34200", "parsetime('197021','%Y%m%d')": "2678400"})
    check({"parsetime('1970\t2','%Y%j')": "86400", "parsetime('0000-03-01','%F')": "-62162035200"})
    check({"parsetime('24','%H')": None, "parsetime('9999999999999999999','%s')": None})


@pytest.mark.parametrize("call", ["timefmt(0,'{}')", "parsetime('x','{}')"])
def test_a_long_layout_reports_progress(call):
    reports = []
    PROGRESS.attach(lambda: reports.append(1))
    try:
        assert value(call.format("%c" * 500)) is None
    finally:
        PROGRESS.attach(None)
    assert len(reports) > 10


def test_times_are_written_as_by_strftime_and_can_be_read_back():
    layout = "%a %A %b %B %c %C %d %D %e %F %g %G %H %I %j %m %M %p %R %S %T %u %U %V %w %W %y %Y"
    random = Random(1)
    new_years = [calendar.timegm((year, 1, day, 0, 0, 0)) for year in range(2000, 2029) for day in range(-3, 5)]
    for seconds in new_years + [random.randrange(2**32) for _ in range(100)]:
        assert dates.format_time(seconds, layout.encode()).decode() == time.strftime(layout, time.gmtime(seconds))
        for both_ways in (b"%c", b"%Y %j %r", b"%s"):
            assert dates.parse_time(dates.format_time(seconds, both_ways), both_ways) == seconds


def test_geodistance_takes_positions_as_texts_or_numbers():
    starts, ends = ("'13.361389,38.115556'", "13.361389,38.115556"), ("'15.087269 37.502669'", "15.087269,37.502669")
    assert {value(f"geodistance({start},{end})") for start in starts for end in ends} == {"166274.26"}
    assert math.isnan(float(str(value("geodistance('nowhere','1,2')"))))
    # These are one place, and the rounding decides between NaN and zero.
    assert not float(str(value("geodistance(0,91,180,89)"))) > 1


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "Syntax error at offset 0 near ''"),
        ("1 +", "Syntax error at offset 2 near '+'"),
        ("(1", "Syntax error at offset 1 near '1'"),
        ("1 < 2 < 3", "Syntax error at offset 6 near '<'"),
        ("@n = 3", "Syntax error at offset 3 near '='"),
        ("-@n", "Syntax error at offset 1 near '@n'"),
        ("'open", "Syntax error at offset 0 near '''"),
        ("n", "Unknown symbol 'n'"),
        ("concat(1)", "Unknown function name 'concat'"),
        ("abs()", "Function 'abs' expects 1 arguments, but got 0"),
        ("split()", "Function 'split' expects between 1 and 3 arguments, but got 0"),
        ("strlen(1)", "Invalid type (1) for argument 0 in function 'strlen'. VALIDATE_ARG__STRING(v, 0) was false."),
        ("substr(1,0,1)", "Invalid type for substr. Expected string"),
        ("format('%s')", "Not enough arguments for format"),
        ("format('%d',1)", "Unknown format specifier passed"),
        ("format('%')", "Bad format string!"),
        ("to_number('x')", "to_number: cannot convert string 'x'"),
        ("matched_terms()", "ERR Trivet does not support the function matched_terms"),
        ("timefmt(0,'%Q')", "ERR Trivet does not support %Q in timefmt"),
        ("parsetime('1','%U')", "ERR Trivet does not support %U in parsetime"),
        ("parsetime('x','%Y%U')", "ERR Trivet does not support %U in parsetime"),
    ],
)
def test_errors(text, expected):
    assert error(text) == expected


def test_limits_stop_deep_and_large_expressions_but_not_long_runs():
    for opening, closing in (("(", ")"), ("abs(", ")"), ("!", ""), ("2^", "")):
        assert "levels of nesting" in error(opening * MAX_NESTING + "1" + closing * MAX_NESTING)
    assert value("abs(" * (MAX_NESTING - 1) + "1" + ")" * (MAX_NESTING - 1)) == "1"
    assert value("+".join(["1"] * 5000)) == "5000"
    assert value("||".join(f"@n=={number}" for number in range(2000, 0, -1))) == "1"
    assert "limit of 65536 bytes" in error("1" * (MAX_EXPRESSION_BYTES + 1))
    with pytest.raises(CommandError, match="result of format exceeds"):
        parse_expression(b"format('%s%s',@a,@a)").root.evaluate({b"a": b"x" * 600_000})
