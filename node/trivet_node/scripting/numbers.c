/* Conversions between usual numbers and their texts, with the results of the C library but several times faster.

   Commands take and return texts, so a script such as a rate limiter spends much of its time on them. */

#include <math.h>

#include "library.h"

char *write_fraction(char *end, double number)
{
    /* The magnitude is `scaled` / 2^shift / 10^places. At most 53 + 64 bits are used. */
    Double parts = {fabs(number)};
    int shift = 1075 - (int)(parts.bits >> 52), places = 0;
    unsigned __int128 scaled = (parts.bits & ((1ULL << 52) - 1)) | 1ULL << 52;
    for (unsigned __int128 least = (unsigned __int128)10000000000000000 << shift; scaled < least; scaled *= 10)
        places++;
    uint64_t digits = (uint64_t)(scaled >> shift), rest = (uint64_t)scaled & ((1ULL << shift) - 1);
    /* A tie is rounded to the even digit. */
    digits += rest + (digits & 1) > 1ULL << (shift - 1);
    for (; places > 0 && digits % 10 == 0; places--)
        digits /= 10;
    for (; places > 0; digits /= 10) {
        *--end = '0' + (char)(digits % 10);
        if (--places == 0)
            *--end = '.';
    }
    end = write_integer(end, (long long)digits);
    if (number < 0)
        *--end = '-';
    return end;
}

/* So many digits fit into 64 bits. */
#define DIGITS_MAX 19

/* Returns the double that is nearest to a quotient. Neither number may be 0. */
static double nearest_quotient(uint64_t dividend, uint64_t divisor)
{
    int raised = __builtin_clzll(dividend), lowered = __builtin_clzll(divisor);
    unsigned __int128 wide = (unsigned __int128)(dividend << raised) << 63;
    divisor <<= lowered;
    /* The quotient has at least 63 bits. Its last bit tells the conversion that a remainder breaks a tie. */
    uint64_t quotient = (uint64_t)(wide / divisor);
    quotient |= (unsigned __int128)quotient * divisor != wide;
    return ldexp((double)quotient, lowered - raised - 63);
}

/* Reads a text such as `-12.5`, and returns 1. Returns 0 for other forms, and for more than DIGITS_MAX digits. */
static int read_decimal(const char *at, size_t size, double *number)
{
    const char *end = at + size;
    int is_negative = *at == '-', count = 0, has_point = 0;
    uint64_t digits = 0, divisor = 1;
    for (at += is_negative; at < end; at++) {
        if (*at == '.' && !has_point) {
            has_point = 1;
            continue;
        }
        if (*at < '0' || *at > '9' || ++count > DIGITS_MAX)
            return 0;
        digits = digits * 10 + (uint64_t)(*at - '0');
        divisor *= has_point ? 10 : 1;
    }
    double magnitude = digits == 0 || divisor == 1 ? (double)digits : nearest_quotient(digits, divisor);
    *number = is_negative ? -magnitude : magnitude;
    return count > 0;
}

/* The upvalue of to_number() and to_string() is Lua's function, which takes all other cases. */
static int call_plain(lua_State *L)
{
    return lua_tocfunction(L, FIRST_UPVALUE)(L);
}

static int to_number(lua_State *L)
{
    size_t size;
    double number;
    const char *text = lua_gettop(L) == 1 && lua_type(L, 1) == LUA_TSTRING ? lua_tolstring(L, 1, &size) : NULL;
    if (text == NULL || !read_decimal(text, size, &number))
        return call_plain(L);
    lua_pushnumber(L, number);
    return 1;
}

static int to_string(lua_State *L)
{
    /* Lua prints 14 digits. A zero may have a sign. */
    double number = lua_type(L, 1) == LUA_TNUMBER ? lua_tonumber(L, 1) : 0;
    if (number == 0 || !(fabs(number) < 1e14) || (double)(long long)number != number)
        return call_plain(L);
    char text[16], *end = text + sizeof text, *start = write_integer(end, (long long)number);
    lua_pushlstring(L, start, end - start);
    return 1;
}

static void replace(lua_State *L, const char *name, lua_CFunction body)
{
    lua_getfield(L, -1, name);
    lua_pushcclosure(L, body, 1);
    lua_setfield(L, -2, name);
}

void fill_numbers(lua_State *L)
{
    replace(L, "tonumber", to_number);
    replace(L, "tostring", to_string);
}
