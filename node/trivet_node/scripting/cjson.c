/* The script library `cjson`: the C form of cjson.lua, and of the class Json in serializers.py. */

#define _GNU_SOURCE
#include <limits.h>
#include <locale.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#ifdef __APPLE__
#include <xlocale.h>
#endif

#include "library.h"

enum { OFF, ON, AS_NULL };
#define PRECISION_MAX 14

/* The OWN_STATE of one instance of cjson. */
typedef struct {
    int sparse_convert, sparse_ratio, sparse_safe;
    int encode_depth, decode_depth, precision, keep_buffer, encodes_invalid, decodes_invalid;
} Settings;

static const Settings DEFAULTS = {OFF, 2, 10, 1000, 1000, PRECISION_MAX, ON, OFF, ON};

/* A double holds these, and every integer of so many digits, exactly. */
#define EXACT_DIGITS 15
static const double POWERS_OF_TEN[EXACT_DIGITS + 1] = {
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15,
};

/* The locale for snprintf() and strtod(), because that of the process may have a decimal comma. */
static locale_t plain_locale;

__attribute__((constructor)) static void create_locale(void)
{
    plain_locale = newlocale(LC_ALL_MASK, "C", (locale_t)0);
}

static Settings *settings_of(lua_State *L)
{
    return lua_touserdata(L, UPVALUE(OWN_STATE));
}

/* ---------------------------------------------------------------- encoding */

typedef struct {
    const Settings *settings;
    Output out;
} Encoder;

/* For each byte that needs an escape, the letter behind the backslash. */
static const char ESCAPES[256] = {
    'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'b', 't', 'n', 'u', 'f', 'r', 'u', 'u',
    'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u', 'u',
    ['"'] = '"', ['/'] = '/', ['\\'] = '\\', [127] = 'u',
};
#define ESCAPE_BYTES_MAX 6
/* A string is encoded in pieces of this size, so that little room is reserved for escapes that do not come. */
#define PIECE_BYTES 64

static void refuse(lua_State *L, int index, const char *reason)
{
    luaL_error(L, "Cannot serialise %s: %s", lua_typename(L, lua_type(L, index)), reason);
}

static void put_escaped(Output *out, const unsigned char *text, size_t size)
{
    char *start = reserve(out, size * ESCAPE_BYTES_MAX), *to = start;
    for (size_t i = 0; i < size; i++) {
        unsigned char byte = text[i];
        if (ESCAPES[byte] == 0) {
            *to++ = (char)byte;
            continue;
        }
        *to++ = '\\';
        *to++ = ESCAPES[byte];
        if (ESCAPES[byte] == 'u') {
            *to++ = '0';
            *to++ = '0';
            *to++ = (char)('0' + byte / 16);
            *to++ = "0123456789abcdef"[byte % 16];
        }
    }
    out->size += to - start;
}

static void put_string(Output *out, int index)
{
    size_t size;
    const unsigned char *text = (const unsigned char *)lua_tolstring(out->L, index, &size);
    put_byte(out, '"');
    for (; size > PIECE_BYTES; text += PIECE_BYTES, size -= PIECE_BYTES) {
        put_escaped(out, text, PIECE_BYTES);
        count_steps(out->L, &out->steps, PIECE_BYTES / STEP_BYTES);
    }
    put_escaped(out, text, size);
    put_byte(out, '"');
}

/* Not inlined, so that the frames of the recursion stay small. */
__attribute__((noinline)) static void put_number(Encoder *encoder, int index)
{
    Output *out = &encoder->out;
    const Settings *settings = encoder->settings;
    double number = lua_tonumber(out->L, index);
    char text[32], *end = text + sizeof text;
    if (fabs(number) < POWERS_OF_TEN[settings->precision] && number == (double)(long long)number
        && (number != 0 || !signbit(number))) {
        char *start = write_integer(end, (long long)number);
        put_bytes(out, start, end - start);
    } else if (!isfinite(number) && settings->encodes_invalid == OFF) {
        refuse(out->L, index, "must not be NaN or Inf");
    } else if (!isfinite(number) && settings->encodes_invalid == AS_NULL) {
        put_bytes(out, "null", 4);
    } else if (isnan(number)) {
        put_bytes(out, "nan", 3);
    } else {
        locale_t before = uselocale(plain_locale);
        int size = snprintf(text, sizeof text, "%.*g", settings->precision, number);
        uselocale(before);
        put_bytes(out, text, size);
    }
}

/* Returns the length of the table on top of the stack if it is an array, or else 0. */
static double array_length(Encoder *encoder)
{
    lua_State *L = encoder->out.L;
    const Settings *settings = encoder->settings;
    double largest = 0, count = 0;
    for (lua_pushnil(L); lua_next(L, -2); count++) {
        lua_settop(L, -2);
        double key = lua_type(L, -1) == LUA_TNUMBER ? lua_tonumber(L, -1) : 0;
        if (key < 1 || key > INT_MAX || floor(key) != key) {
            lua_settop(L, -2);
            return 0;
        }
        if (key > largest)
            largest = key;
        count_steps(L, &encoder->out.steps, 1);
    }
    if (settings->sparse_ratio == 0 || largest <= count * settings->sparse_ratio || largest <= settings->sparse_safe)
        return largest;
    if (!settings->sparse_convert)
        refuse(L, -1, "excessively sparse array");
    return 0;
}

static void put_value(Encoder *encoder, int depth);

static void put_array(Encoder *encoder, double length, int depth)
{
    Output *out = &encoder->out;
    for (double index = 1; index <= length; index++) {
        put_byte(out, index == 1 ? '[' : ',');
        lua_pushnumber(out->L, index);
        lua_rawget(out->L, -2);
        put_value(encoder, depth);
    }
    put_byte(out, ']');
}

static void put_object(Encoder *encoder, int depth)
{
    Output *out = &encoder->out;
    lua_State *L = out->L;
    put_byte(out, '{');
    lua_pushnil(L);
    for (int is_first = 1; lua_next(L, -2); is_first = 0) {
        if (!is_first)
            put_byte(out, ',');
        int type = lua_type(L, -2);
        if (type == LUA_TSTRING) {
            put_string(out, -2);
        } else if (type == LUA_TNUMBER) {
            put_byte(out, '"');
            put_number(encoder, -2);
            put_byte(out, '"');
        } else {
            refuse(L, -2, "table key must be a number or string");
        }
        put_byte(out, ':');
        put_value(encoder, depth);
    }
    put_byte(out, '}');
}

static void put_table(Encoder *encoder, int depth)
{
    lua_State *L = encoder->out.L;
    if (depth > encoder->settings->encode_depth || !lua_checkstack(L, 3))
        luaL_error(L, "Cannot serialise, excessive nesting (%d)", depth);
    unwrap_table(L, lua_gettop(L));
    double length = array_length(encoder);
    if (length > 0)
        put_array(encoder, length, depth);
    else
        put_object(encoder, depth);
}

/* Encodes the value on top of the stack, and pops it. */
static void put_value(Encoder *encoder, int depth)
{
    Output *out = &encoder->out;
    lua_State *L = out->L;
    count_steps(L, &out->steps, 1);
    int type = lua_type(L, -1);
    if (type == LUA_TSTRING)
        put_string(out, -1);
    else if (type == LUA_TNUMBER)
        put_number(encoder, -1);
    else if (type == LUA_TTABLE)
        put_table(encoder, depth + 1);
    else if (type == LUA_TBOOLEAN && lua_toboolean(L, -1))
        put_bytes(out, "true", 4);
    else if (type == LUA_TBOOLEAN)
        put_bytes(out, "false", 5);
    else if (type == LUA_TNIL || lua_rawequal(L, -1, UPVALUE(JSON_NULL)))
        put_bytes(out, "null", 4);
    else
        refuse(L, -1, "type not supported");
    lua_settop(L, -2);
}

static int encode(lua_State *L)
{
    if (lua_gettop(L) != 1)
        return luaL_argerror(L, 1, "expected 1 argument");
    Encoder encoder;
    encoder.settings = settings_of(L);
    begin_output(L, &encoder.out);
    lua_pushvalue(L, 1);
    put_value(&encoder, 0);
    lua_pushlstring(L, encoder.out.bytes, encoder.out.size);
    return 1;
}

/* ---------------------------------------------------------------- decoding */

/* A zero byte ends the text. Lua puts one behind every string, so it is safe to read on after any other byte. */
typedef struct {
    lua_State *L;
    const Settings *settings;
    /* The text, the next byte to read, and the beginning of the last token. */
    const char *text, *at, *mark;
    size_t steps;
} Decoder;

/* The tokens up to T_NULL have a value. Error messages have the names. */
typedef enum {
    T_STRING, T_NUMBER, T_BOOLEAN, T_NULL, T_OBJ_BEGIN, T_OBJ_END, T_ARR_BEGIN, T_ARR_END, T_COLON, T_COMMA, T_END
} Token;
static const char *const TOKEN_NAMES[] = {
    "T_STRING", "T_NUMBER", "T_BOOLEAN", "T_NULL", "T_OBJ_BEGIN", "T_OBJ_END", "T_ARR_BEGIN", "T_ARR_END", "T_COLON",
    "T_COMMA", "T_END",
};

/* For each letter that may follow a backslash, the byte that it stands for. */
static const char UNESCAPES[256] = {
    ['"'] = '"', ['\\'] = '\\', ['/'] = '/', ['b'] = '\b', ['f'] = '\f', ['n'] = '\n', ['r'] = '\r', ['t'] = '\t',
};

static void expected(Decoder *decoder, const char *what, const char *found, const char *at)
{
    luaL_error(decoder->L, "Expected %s but found %s at character %f", what, found, (double)(at - decoder->text + 1));
}

static int is_digit(char letter)
{
    return letter >= '0' && letter <= '9';
}

/* Returns the number of a \u escape, or -1 if there is none at `at`. */
static long code_unit(const char *at)
{
    if (at[0] != '\\' || at[1] != 'u')
        return -1;
    long code = 0;
    for (int i = 2; i < 6; i++) {
        int lower = at[i] | 32;
        if (!is_digit(at[i]) && (lower < 'a' || lower > 'f'))
            return -1;
        code = code * 16 + (is_digit(at[i]) ? at[i] - '0' : lower - 'a' + 10);
    }
    return code;
}

static void put_utf8(Output *out, long code)
{
    static const int FIRST_BITS[] = {0x00, 0xC0, 0xE0, 0xF0};
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    put_byte(out, FIRST_BITS[more] | (int)(code >> 6 * more));
    while (more-- > 0)
        put_byte(out, 0x80 | (int)(code >> 6 * more & 63));
}

/* Adds the character of the escape at `at`, and returns the end of the escape. `what` is the expected token. */
static const char *read_escape(Decoder *decoder, Output *out, const char *at, const char *what)
{
    if (at[1] != 'u') {
        char meant = UNESCAPES[(unsigned char)at[1]];
        if (meant == 0)
            expected(decoder, what, "invalid escape code", at);
        put_byte(out, meant);
        return at + 2;
    }
    long code = code_unit(at);
    if (code >= 0 && (code < 0xD800 || code > 0xDFFF)) {
        put_utf8(out, code);
        return at + 6;
    }
    long low = code >= 0 && code < 0xDC00 ? code_unit(at + 6) : -1;
    if (low < 0xDC00 || low > 0xDFFF)
        expected(decoder, what, "invalid unicode escape code", at);
    put_utf8(out, 0x10000 + (code - 0xD800) * 1024 + (low - 0xDC00));
    return at + 12;
}

static const char *skip_plain(const char *at)
{
    while (*at != '"' && *at != '\\' && *at != 0)
        at++;
    return at;
}

/* Not inlined, so that the frames of the recursion have no Output. */
__attribute__((noinline)) static void read_escaped_string(Decoder *decoder, const char *from, const char *what)
{
    lua_State *L = decoder->L;
    Output out;
    begin_output(L, &out);
    for (;;) {
        const char *stop = skip_plain(from);
        if (*stop == 0)
            expected(decoder, what, "unexpected end of string", stop);
        put_bytes(&out, from, stop - from);
        if (*stop == '"') {
            decoder->at = stop + 1;
            break;
        }
        count_steps(L, &decoder->steps, 1 + (stop - from) / STEP_BYTES);
        from = read_escape(decoder, &out, stop, what);
    }
    lua_pushlstring(L, out.bytes, out.size);
    lua_replace(L, out.place);
}

static Token read_string(Decoder *decoder, const char *what)
{
    const char *from = decoder->at + 1, *stop = skip_plain(from);
    if (*stop == '"') {
        lua_pushlstring(decoder->L, from, stop - from);
        decoder->at = stop + 1;
    } else {
        read_escaped_string(decoder, from, what);
    }
    return T_STRING;
}

static int begins_in_any_case(const char *at, const char *word)
{
    return (at[0] | 32) == word[0] && (at[1] | 32) == word[1] && (at[2] | 32) == word[2];
}

/* Returns whether a number begins in a way that strtod() knows and JSON forbids. */
static int is_invalid_number(const char *at)
{
    if (*at == '+')
        return 1;
    at += *at == '-';
    if (*at == '0')
        return (at[1] | 32) == 'x' || is_digit(at[1]);
    return begins_in_any_case(at, "inf") || begins_in_any_case(at, "nan");
}

/* Parses a decimal number of few digits without an exponent, and returns its end. Returns NULL for other texts. The result
   is that of strtod(), because it is one division of exact numbers. */
static const char *parse_short_number(const char *at, double *number)
{
    int is_negative = *at == '-', digits = 0, decimals = 0;
    uint64_t whole = 0;
    for (at += is_negative; is_digit(*at) && digits <= EXACT_DIGITS; digits++)
        whole = whole * 10 + (uint64_t)(*at++ - '0');
    if (*at == '.') {
        for (at++; is_digit(*at) && digits <= EXACT_DIGITS; digits++, decimals++)
            whole = whole * 10 + (uint64_t)(*at++ - '0');
    }
    if (digits == 0 || digits > EXACT_DIGITS || (*at | 32) == 'e' || (*at | 32) == 'x')
        return NULL;
    *number = (is_negative ? -(double)whole : (double)whole) / POWERS_OF_TEN[decimals];
    return at;
}

static Token read_number(Decoder *decoder, const char *what)
{
    const char *at = decoder->at;
    if (!decoder->settings->decodes_invalid && is_invalid_number(at))
        expected(decoder, what, "invalid number", at);
    double number;
    const char *end = parse_short_number(at, &number);
    if (end == NULL) {
        char *stop;
        locale_t before = uselocale(plain_locale);
        number = strtod(at, &stop);
        uselocale(before);
        if (stop == at)
            expected(decoder, what, "invalid number", at);
        end = stop;
    }
    decoder->at = end;
    lua_pushnumber(decoder->L, number);
    return T_NUMBER;
}

static int skip_word(Decoder *decoder, const char *word)
{
    size_t size = strlen(word);
    if (*decoder->at != *word || strncmp(decoder->at, word, size) != 0)
        return 0;
    decoder->at += size;
    return 1;
}

static Token read_word(Decoder *decoder, const char *what)
{
    if (skip_word(decoder, "null")) {
        lua_pushvalue(decoder->L, UPVALUE(JSON_NULL));
        return T_NULL;
    }
    int is_true = skip_word(decoder, "true");
    if (is_true || skip_word(decoder, "false")) {
        lua_pushboolean(decoder->L, is_true);
        return T_BOOLEAN;
    }
    if (!decoder->settings->decodes_invalid || !is_invalid_number(decoder->at))
        expected(decoder, what, "invalid token", decoder->at);
    return read_number(decoder, what);
}

/* Reads the next token, and pushes its value if it has one. `what` is the expected token, for error messages. */
static Token read_token(Decoder *decoder, const char *what)
{
    const char *at = decoder->at;
    while (*at == ' ' || *at == '\n' || *at == '\t' || *at == '\r')
        at++;
    count_steps(decoder->L, &decoder->steps, 1 + (size_t)(at - decoder->mark) / STEP_BYTES);
    decoder->mark = at;
    decoder->at = at + 1;
    switch (*at) {
    case '{': return T_OBJ_BEGIN;
    case '}': return T_OBJ_END;
    case '[': return T_ARR_BEGIN;
    case ']': return T_ARR_END;
    case ':': return T_COLON;
    case ',': return T_COMMA;
    }
    decoder->at = at;
    if (*at == '"')
        return read_string(decoder, what);
    if (*at == '-' || is_digit(*at))
        return read_number(decoder, what);
    return *at == 0 ? T_END : read_word(decoder, what);
}

/* Reads a token that must be `one` or `other`. */
static Token read_either(Decoder *decoder, Token one, Token other, const char *what)
{
    Token token = read_token(decoder, what);
    if (token != one && token != other)
        expected(decoder, what, TOKEN_NAMES[token], decoder->mark);
    return token;
}

/* Pushes an empty table without room, as in Redis: the order of pairs() depends on how a table has grown. */
static void begin_table(Decoder *decoder, int depth)
{
    /* The table, a key, and the Output and the result of read_escaped_string(). */
    if (depth > decoder->settings->decode_depth || !lua_checkstack(decoder->L, 4)) {
        double position = (double)(decoder->at - decoder->text);
        luaL_error(decoder->L, "Found too many nested data structures (%d) at character %f", depth, position);
    }
    lua_createtable(decoder->L, 0, 0);
}

static void finish_value(Decoder *decoder, Token token, int depth);

static void read_object(Decoder *decoder, int depth)
{
    begin_table(decoder, depth);
    if (read_either(decoder, T_STRING, T_OBJ_END, "object key string") == T_OBJ_END)
        return;
    for (;;) {
        read_either(decoder, T_COLON, T_COLON, "colon");
        finish_value(decoder, read_token(decoder, "value"), depth);
        lua_rawset(decoder->L, -3);
        if (read_either(decoder, T_COMMA, T_OBJ_END, "comma or object end") == T_OBJ_END)
            return;
        read_either(decoder, T_STRING, T_STRING, "object key string");
    }
}

static void read_array(Decoder *decoder, int depth)
{
    begin_table(decoder, depth);
    Token token = read_token(decoder, "value");
    if (token == T_ARR_END)
        return;
    /* Lua refuses a table long before the index could overflow. */
    for (int index = 1;; index++) {
        finish_value(decoder, token, depth);
        lua_rawseti(decoder->L, -2, index);
        if (read_either(decoder, T_COMMA, T_ARR_END, "comma or array end") == T_ARR_END)
            return;
        token = read_token(decoder, "value");
    }
}

/* Reads the rest of the value that begins with a token. Then the value is on top of the stack. */
static void finish_value(Decoder *decoder, Token token, int depth)
{
    if (token == T_OBJ_BEGIN)
        read_object(decoder, depth + 1);
    else if (token == T_ARR_BEGIN)
        read_array(decoder, depth + 1);
    else if (token > T_NULL)
        expected(decoder, "value", TOKEN_NAMES[token], decoder->mark);
}

static int decode(lua_State *L)
{
    if (lua_gettop(L) != 1)
        return luaL_argerror(L, 1, "expected 1 argument");
    size_t size;
    const char *text = luaL_checklstring(L, 1, &size);
    if (size >= 2 && (text[0] == 0 || text[1] == 0))
        return luaL_error(L, "JSON parser does not support UTF-16 or UTF-32");
    Decoder decoder = {L, settings_of(L), text, text, text, 0};
    finish_value(&decoder, read_token(&decoder, "value"), 0);
    read_either(&decoder, T_END, T_END, "the end");
    return 1;
}

/* ---------------------------------------------------------------- settings */

static const char *const OFF_ON[] = {"off", "on", NULL};
static const char *const OFF_ON_NULL[] = {"off", "on", "null", NULL};

/* Returns the settings for a function that takes so many arguments. Those that are missing become nil. */
static Settings *settings_for(lua_State *L, int count)
{
    if (lua_gettop(L) > count)
        luaL_argerror(L, count + 1, "found too many arguments");
    lua_settop(L, count);
    return settings_of(L);
}

/* These two change a setting unless the argument at `index` is nil, and push the setting. */
static int set_integer(lua_State *L, int index, int *setting, int smallest, int largest)
{
    int value = (int)optional_integer(L, index, *setting);
    /* Redis names the first argument, whichever is wrong. */
    if (value < smallest || value > largest)
        luaL_argerror(L, 1, lua_pushfstring(L, "expected integer between %d and %d", smallest, largest));
    *setting = value;
    lua_pushnumber(L, *setting);
    return 1;
}

static int set_choice(lua_State *L, int index, int *setting, const char *const words[])
{
    if (lua_type(L, index) == LUA_TBOOLEAN)
        *setting = lua_toboolean(L, index);
    else if (lua_type(L, index) != LUA_TNIL)
        *setting = luaL_checkoption(L, index, NULL, words);
    if (*setting <= ON)
        lua_pushboolean(L, *setting);
    else
        lua_pushstring(L, words[*setting]);
    return 1;
}

static int encode_sparse_array(lua_State *L)
{
    Settings *settings = settings_for(L, 3);
    set_choice(L, 1, &settings->sparse_convert, OFF_ON);
    set_integer(L, 2, &settings->sparse_ratio, 0, INT_MAX);
    set_integer(L, 3, &settings->sparse_safe, 0, INT_MAX);
    return 3;
}

static int encode_max_depth(lua_State *L)
{
    return set_integer(L, 1, &settings_for(L, 1)->encode_depth, 1, INT_MAX);
}

static int decode_max_depth(lua_State *L)
{
    return set_integer(L, 1, &settings_for(L, 1)->decode_depth, 1, INT_MAX);
}

static int encode_number_precision(lua_State *L)
{
    return set_integer(L, 1, &settings_for(L, 1)->precision, 1, PRECISION_MAX);
}

static int encode_keep_buffer(lua_State *L)
{
    return set_choice(L, 1, &settings_for(L, 1)->keep_buffer, OFF_ON);
}

static int encode_invalid_numbers(lua_State *L)
{
    return set_choice(L, 1, &settings_for(L, 1)->encodes_invalid, OFF_ON_NULL);
}

static int decode_invalid_numbers(lua_State *L)
{
    return set_choice(L, 1, &settings_for(L, 1)->decodes_invalid, OFF_ON);
}

static int new_instance(lua_State *L)
{
    lua_createtable(L, 0, 0);
    fill_cjson(L);
    return 1;
}

void fill_cjson(lua_State *L)
{
    static const Function functions[] = {
        {"encode", encode},
        {"decode", decode},
        {"encode_sparse_array", encode_sparse_array},
        {"encode_max_depth", encode_max_depth},
        {"decode_max_depth", decode_max_depth},
        {"encode_number_precision", encode_number_precision},
        {"encode_keep_buffer", encode_keep_buffer},
        {"encode_invalid_numbers", encode_invalid_numbers},
        {"decode_invalid_numbers", decode_invalid_numbers},
        {"new", new_instance},
        {NULL, NULL},
    };
    *(Settings *)lua_newuserdata(L, sizeof(Settings)) = DEFAULTS;
    add_functions(L, functions);
    lua_pushvalue(L, UPVALUE(JSON_NULL));
    lua_setfield(L, -2, "null");
    lua_pushstring(L, "cjson");
    lua_setfield(L, -2, "_NAME");
    lua_pushstring(L, "2.1.0");
    lua_setfield(L, -2, "_VERSION");
}
