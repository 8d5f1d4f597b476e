/* The script library `cmsgpack`: the C form of cmsgpack.lua, and of the class MessagePack in serializers.py. */

#include <limits.h>
#include <math.h>

#include "library.h"

/* The first bytes of values. A mark with `_8` or `_16` is followed by the marks for twice the size, and so on. */
enum {
    SHORT_MAP = 0x80, SHORT_ARRAY = 0x90, SHORT_STRING = 0xa0, NIL = 0xc0, FALSE = 0xc2, TRUE = 0xc3, FLOAT = 0xca,
    DOUBLE = 0xcb, UNSIGNED_8 = 0xcc, SIGNED_8 = 0xd0, STRING_8 = 0xd9, ARRAY_16 = 0xdc, MAP_16 = 0xde, NEGATIVE = 0xe0,
};

/* ---------------------------------------------------------------- packing */

/* Tables that are nested more deeply are packed as nil. */
#define NESTING_MAX 16

/* Adds a mark, and the low `size` bytes of a number in big-endian order. */
static void put_marked(Output *out, int mark, uint64_t bits, int size)
{
    char *to = reserve(out, 1 + size);
    to[0] = (char)mark;
    for (int i = size; i > 0; i--, bits >>= 8)
        to[i] = (char)bits;
    out->size += 1 + size;
}

/* Returns n for the fewest bytes, 2 to the power of n, that hold a number. */
static int width_of(uint64_t bits)
{
    return (bits > UINT8_MAX) + (bits > UINT16_MAX) + (bits > UINT32_MAX);
}

static void put_integer(Output *out, int64_t number)
{
    uint64_t bits = (uint64_t)number;
    /* A negative number needs one more bit, for its sign. */
    int width = width_of(number < 0 ? ~bits << 1 : bits);
    if (number >= -32 && number <= 127)
        put_byte(out, (int)number);
    else
        put_marked(out, (number < 0 ? SIGNED_8 : UNSIGNED_8) + width, bits, 1 << width);
}

static void put_number(Output *out, double number)
{
    Float narrow = {(float)number};
    Double wide = {number};
    if ((double)truncated(number) == number)
        put_integer(out, truncated(number));
    else if (narrow.number == number)
        put_marked(out, FLOAT, narrow.bits, 4);
    else
        put_marked(out, DOUBLE, wide.bits, 8);
}

static void put_string(Output *out)
{
    size_t size;
    const char *text = lua_tolstring(out->L, -1, &size);
    int width = width_of(size);
    if (size > UINT32_MAX)
        luaL_error(out->L, "string is too long for MessagePack");
    if (size < 32)
        put_byte(out, SHORT_STRING + (int)size);
    else
        put_marked(out, STRING_8 + width, size, 1 << width);
    put_bytes(out, text, size);
    count_steps(out->L, &out->steps, size / STEP_BYTES);
}

static void put_table_head(Output *out, size_t count, int short_mark, int mark_16)
{
    if (count < 16)
        put_byte(out, short_mark + (int)count);
    else if (count <= UINT16_MAX)
        put_marked(out, mark_16, count, 2);
    else
        put_marked(out, mark_16 + 1, count, 4);
}

/* Counts the keys of the table on top of the stack. Returns whether they are 1, 2, ... without a gap. */
static int is_array(Output *out, size_t *count)
{
    lua_State *L = out->L;
    double largest = 0;
    *count = 0;
    for (lua_pushnil(L); lua_next(L, -2); ++*count) {
        lua_settop(L, -2);
        double key = lua_type(L, -1) == LUA_TNUMBER ? lua_tonumber(L, -1) : 0;
        if (key < 1 || key > INT_MAX || key != (int)key)
            largest = INFINITY;
        else if (key > largest)
            largest = key;
        count_steps(L, &out->steps, 1);
    }
    return largest == (double)*count;
}

static void put_value(Output *out, int depth);

static void put_table(Output *out, int depth)
{
    lua_State *L = out->L;
    size_t count;
    luaL_checkstack(L, 4, "in function mp_encode_lua_table");
    unwrap_table(L, lua_gettop(L));
    if (is_array(out, &count)) {
        put_table_head(out, count, SHORT_ARRAY, ARRAY_16);
        for (size_t index = 1; index <= count; index++) {
            lua_pushnumber(L, (double)index);
            lua_rawget(L, -2);
            put_value(out, depth);
        }
        return;
    }
    put_table_head(out, count, SHORT_MAP, MAP_16);
    for (lua_pushnil(L); lua_next(L, -2);) {
        lua_pushvalue(L, -2);
        put_value(out, depth);
        put_value(out, depth);
    }
}

/* Packs the value on top of the stack, and pops it. */
static void put_value(Output *out, int depth)
{
    lua_State *L = out->L;
    count_steps(L, &out->steps, 1);
    int type = lua_type(L, -1);
    if (type == LUA_TSTRING)
        put_string(out);
    else if (type == LUA_TNUMBER)
        put_number(out, lua_tonumber(L, -1));
    else if (type == LUA_TBOOLEAN)
        put_byte(out, lua_toboolean(L, -1) ? TRUE : FALSE);
    else if (type == LUA_TTABLE && depth < NESTING_MAX)
        put_table(out, depth + 1);
    else
        put_byte(out, NIL);
    lua_settop(L, -2);
}

static int pack(lua_State *L)
{
    int count = lua_gettop(L);
    if (count == 0)
        return luaL_argerror(L, 0, "MessagePack pack needs input.");
    if (count > LUAI_MAXCSTACK / 2)
        return luaL_argerror(L, 0, "Too many arguments for MessagePack pack.");
    Output out;
    begin_output(L, &out);
    for (int i = 1; i <= count; i++) {
        lua_pushvalue(L, i);
        put_value(&out, 0);
    }
    lua_pushlstring(L, out.bytes, out.size);
    return 1;
}

/* ---------------------------------------------------------------- unpacking */

/* The reader keeps as many values on the stack as Redis does, so it refuses the same data as too deep or too long. */
typedef struct {
    lua_State *L;
    const unsigned char *at, *end;
    size_t steps;
} Reader;

/* Skips `count` bytes and returns the first one's address. */
static const unsigned char *take(Reader *reader, uint64_t count)
{
    if (count > (uint64_t)(reader->end - reader->at))
        luaL_error(reader->L, "Missing bytes in input.");
    reader->at += count;
    return reader->at - count;
}

static uint64_t read_unsigned(Reader *reader, int size)
{
    const unsigned char *bytes = take(reader, size);
    uint64_t bits = 0;
    for (int i = 0; i < size; i++)
        bits = bits << 8 | bytes[i];
    return bits;
}

static double read_signed(Reader *reader, int size)
{
    uint64_t sign = (uint64_t)1 << (8 * size - 1);
    return (double)(int64_t)((read_unsigned(reader, size) ^ sign) - sign);
}

static void read_string(Reader *reader, uint64_t size)
{
    lua_pushlstring(reader->L, (const char *)take(reader, size), size);
    reader->steps += size / STEP_BYTES;
}

static void read_value(Reader *reader);

/* A table begins without room, as in Redis: its length and the order of pairs() depend on how it has grown. */
static void read_array(Reader *reader, uint64_t count)
{
    lua_createtable(reader->L, 0, 0);
    luaL_checkstack(reader->L, 1, "in function mp_decode_to_lua_array");
    for (uint64_t index = 1; index <= count; index++) {
        lua_pushnumber(reader->L, (double)index);
        read_value(reader);
        lua_rawset(reader->L, -3);
    }
}

static void read_map(Reader *reader, uint64_t count)
{
    lua_createtable(reader->L, 0, 0);
    for (; count > 0; count--) {
        read_value(reader);
        read_value(reader);
        lua_rawset(reader->L, -3);
    }
}

/* Pushes a value whose mark does not contain its number or length. */
static void read_long_value(Reader *reader, int mark)
{
    lua_State *L = reader->L;
    switch (mark) {
    case NIL:
        lua_pushnil(L);
        break;
    case FALSE: case TRUE:
        lua_pushboolean(L, mark == TRUE);
        break;
    case FLOAT:
        lua_pushnumber(L, (Float){.bits = (uint32_t)read_unsigned(reader, 4)}.number);
        break;
    case DOUBLE:
        lua_pushnumber(L, (Double){.bits = read_unsigned(reader, 8)}.number);
        break;
    case UNSIGNED_8: case UNSIGNED_8 + 1: case UNSIGNED_8 + 2: case UNSIGNED_8 + 3:
        /* Redis reads 64 bits as a signed number. */
        lua_pushnumber(L, (double)(int64_t)read_unsigned(reader, 1 << (mark - UNSIGNED_8)));
        break;
    case SIGNED_8: case SIGNED_8 + 1: case SIGNED_8 + 2: case SIGNED_8 + 3:
        lua_pushnumber(L, read_signed(reader, 1 << (mark - SIGNED_8)));
        break;
    case STRING_8: case STRING_8 + 1: case STRING_8 + 2:
        read_string(reader, read_unsigned(reader, 1 << (mark - STRING_8)));
        break;
    case ARRAY_16: case ARRAY_16 + 1:
        read_array(reader, read_unsigned(reader, 2 << (mark - ARRAY_16)));
        break;
    case MAP_16: case MAP_16 + 1:
        read_map(reader, read_unsigned(reader, 2 << (mark - MAP_16)));
        break;
    default:
        luaL_error(L, "Bad data format in input.");
    }
}

/* Pushes the next value. */
static void read_value(Reader *reader)
{
    int mark = *take(reader, 1);
    luaL_checkstack(reader->L, 1, "too many return values at once; use unpack_one or unpack_limit instead.");
    count_steps(reader->L, &reader->steps, 1);
    if (mark < SHORT_MAP || mark >= NEGATIVE)
        lua_pushnumber(reader->L, (int8_t)mark);
    else if (mark < SHORT_ARRAY)
        read_map(reader, mark - SHORT_MAP);
    else if (mark < SHORT_STRING)
        read_array(reader, mark - SHORT_ARRAY);
    else if (mark < NIL)
        read_string(reader, mark - SHORT_STRING);
    else
        read_long_value(reader, mark);
}

/* Returns the next offset and up to `limit` values of the first argument. If both numbers are 0, returns only all values. */
static int unpack_some(lua_State *L, int64_t limit, int64_t offset)
{
    size_t size;
    const unsigned char *data = (const unsigned char *)luaL_checklstring(L, 1, &size);
    /* Redis prints 32 bits of these numbers, and the size in place of the limit. */
    if (offset < 0 || limit < 0)
        return luaL_error(L, "Invalid request to unpack with offset of %d and limit of %d.", (int)offset, (int)size);
    if ((uint64_t)offset > size)
        return luaL_error(L, "Start offset %d greater than input length %d.", (int)offset, (int)size);
    int takes_all = limit == 0 && offset == 0, count = 0;
    Reader reader = {L, data + offset, data + size, 0};
    lua_settop(L, 1);
    for (; reader.at < reader.end && (takes_all || count < limit); count++)
        read_value(&reader);
    if (takes_all)
        return count;
    luaL_checkstack(L, 1, "in function mp_unpack_full");
    lua_pushnumber(L, reader.at == reader.end ? -1 : (double)(reader.at - data));
    lua_replace(L, 1);
    return count + 1;
}

static int unpack(lua_State *L)
{
    return unpack_some(L, 0, 0);
}

static int unpack_one(lua_State *L)
{
    return unpack_some(L, 1, optional_integer(L, 2, 0));
}

static int unpack_limit(lua_State *L)
{
    int64_t limit = integer_argument(L, 2);
    return unpack_some(L, limit, optional_integer(L, 3, 0));
}

void fill_cmsgpack(lua_State *L)
{
    static const Function functions[] = {
        {"pack", pack}, {"unpack", unpack}, {"unpack_one", unpack_one}, {"unpack_limit", unpack_limit}, {NULL, NULL},
    };
    lua_pushnil(L);
    add_functions(L, functions);
}
