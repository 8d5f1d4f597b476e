/* The functions of the table `redis` that do not need the server: the C form of a part of api.py. */

#include "library.h"

static int push_error(lua_State *L, const char *text)
{
    push_tagged(L, "err", text, strlen(text));
    return 1;
}

/* ---------------------------------------------------------------- SHA-1 (FIPS 180-4) */

#define BLOCK_BYTES 64

static uint32_t rotated(uint32_t word, int count)
{
    return word << count | word >> (32 - count);
}

static void hash_block(uint32_t hash[5], const unsigned char *block)
{
    /* The last 16 words of the message schedule. */
    uint32_t words[16], a = hash[0], b = hash[1], c = hash[2], d = hash[3], e = hash[4];
    for (int i = 0; i < 16; i++, block += 4)
        words[i] = (uint32_t)block[0] << 24 | (uint32_t)block[1] << 16 | (uint32_t)block[2] << 8 | block[3];
#pragma GCC unroll 80
    for (int i = 0; i < 80; i++) {
        if (i >= 16)
            words[i % 16] = rotated(words[(i - 3) % 16] ^ words[(i - 8) % 16] ^ words[(i - 14) % 16] ^ words[i % 16], 1);
        uint32_t mixed = i < 20 ? (d ^ (b & (c ^ d))) + 0x5a827999
            : i < 40 ? (b ^ c ^ d) + 0x6ed9eba1
            : i < 60 ? ((b & c) | (d & (b | c))) + 0x8f1bbcdc
            : (b ^ c ^ d) + 0xca62c1d6;
        uint32_t next = rotated(a, 5) + mixed + e + words[i % 16];
        e = d, d = c, c = rotated(b, 30), b = a, a = next;
    }
    hash[0] += a, hash[1] += b, hash[2] += c, hash[3] += d, hash[4] += e;
}

/* Hashes the last bytes of a text of `size` bytes, which fill no block, with the padding. */
static void hash_end(uint32_t hash[5], const unsigned char *rest, size_t size)
{
    unsigned char blocks[2 * BLOCK_BYTES] = {0};
    size_t count = size % BLOCK_BYTES, end = count + 1 + 8 <= BLOCK_BYTES ? BLOCK_BYTES : 2 * BLOCK_BYTES;
    memcpy(blocks, rest, count);
    blocks[count] = 0x80;
    for (int i = 0; i < 8; i++)
        blocks[end - 1 - i] = (unsigned char)((uint64_t)size * 8 >> 8 * i);
    for (size_t at = 0; at < end; at += BLOCK_BYTES)
        hash_block(hash, blocks + at);
}

static int sha1hex(lua_State *L)
{
    if (lua_gettop(L) != 1) {
        push_error(L, "ERR wrong number of arguments");
        return lua_error(L);
    }
    size_t size, steps = 0;
    const char *text = lua_tolstring(L, 1, &size);
    /* A value that is neither a string nor a number counts as the empty string. */
    const unsigned char *at = (const unsigned char *)(text == NULL ? "" : text);
    uint32_t hash[5] = {0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476, 0xc3d2e1f0};
    for (size_t count = size / BLOCK_BYTES; count > 0; count--, at += BLOCK_BYTES) {
        hash_block(hash, at);
        count_steps(L, &steps, BLOCK_BYTES / STEP_BYTES);
    }
    hash_end(hash, at, size);
    char digits[40];
    for (int i = 0; i < 40; i++)
        digits[i] = "0123456789abcdef"[hash[i / 8] >> (28 - i % 8 * 4) & 15];
    lua_pushlstring(L, digits, sizeof digits);
    return 1;
}

/* ---------------------------------------------------------------- replies */

#define WRONG_ARGUMENTS "ERR wrong number or type of arguments"

static int has_one_string(lua_State *L)
{
    return lua_gettop(L) == 1 && lua_type(L, 1) == LUA_TSTRING;
}

static int status_reply(lua_State *L)
{
    if (!has_one_string(L))
        return push_error(L, WRONG_ARGUMENTS);
    lua_createtable(L, 0, 1);
    lua_pushvalue(L, 1);
    lua_setfield(L, -2, "ok");
    return 1;
}

static int error_reply(lua_State *L)
{
    if (!has_one_string(L))
        return push_error(L, WRONG_ARGUMENTS);
    /* A zero byte ends the text. Its first word is the code, if more words follow. */
    const char *text = lua_tolstring(L, 1, NULL);
    text += *text == '-';
    const char *space = strchr(text, ' '), *message = space == NULL ? text : space + 1;
    Output out;
    begin_output(L, &out);
    if (space == NULL)
        put_bytes(&out, "ERR ", 4);
    else
        put_bytes(&out, text, message - text);
    message += strspn(message, "\r\n");
    size_t size = strlen(message);
    while (size > 0 && (message[size - 1] == '\r' || message[size - 1] == '\n'))
        size--;
    put_bytes(&out, message, size);
    push_tagged(L, "err", out.bytes, out.size);
    end_slow_call(L);
    return 1;
}

/* ---------------------------------------------------------------- functions of EVAL that do nothing */

static int replicate_commands(lua_State *L)
{
    lua_pushboolean(L, 1);
    return 1;
}

static int breakpoint(lua_State *L)
{
    lua_pushboolean(L, 0);
    return 1;
}

static int debug(lua_State *L)
{
    return 0;
}

void fill_redis(lua_State *L)
{
    static const Function functions[] = {
        {"sha1hex", sha1hex}, {"status_reply", status_reply}, {"error_reply", error_reply}, {NULL, NULL},
    };
    static const Function eval_functions[] = {
        {"replicate_commands", replicate_commands}, {"breakpoint", breakpoint}, {"debug", debug}, {NULL, NULL},
    };
    lua_pushnil(L);
    add_functions(L, functions);
    /* Function libraries do not have these. */
    lua_getfield(L, -1, "debug");
    if (lua_toboolean(L, -1))
        add_functions(L, eval_functions);
}
