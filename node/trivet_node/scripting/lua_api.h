/* What the C files use of lua.h and lauxlib.h of Lua 5.1. lupa contains the Lua library and exports its functions, but has
   no header for them. */

#pragma once
#include <stddef.h>

typedef struct lua_State lua_State;
typedef int (*lua_CFunction)(lua_State *);
typedef void (*lua_Hook)(lua_State *, void *);
typedef void *(*lua_Alloc)(void *, void *, size_t, size_t);
typedef struct {
    int event;
    const char *name, *namewhat, *what, *source;
    int currentline, nups, linedefined, lastlinedefined;
    char short_src[60];
    int i_ci;
} lua_Debug;
#define LUA_TNIL 0
#define LUA_TBOOLEAN 1
#define LUA_TNUMBER 3
#define LUA_TSTRING 4
#define LUA_TTABLE 5
#define LUA_TFUNCTION 6
#define LUA_TUSERDATA 7
#define LUA_MULTRET (-1)
#define LUAI_MAXCSTACK 8000
#define LUA_REGISTRYINDEX (-10000)
#define LUA_GLOBALSINDEX (-10002)
#define FIRST_UPVALUE (-10003)
#define UPVALUE(number) (FIRST_UPVALUE - (number))
#define LUA_ERRMEM 4
#define LUA_MASKCOUNT 8
extern int lua_gettop(lua_State *);
extern int lua_checkstack(lua_State *, int);
extern int lua_type(lua_State *, int);
extern double lua_tonumber(lua_State *, int);
extern const char *lua_tolstring(lua_State *, int, size_t *);
extern void *lua_touserdata(lua_State *, int);
extern lua_CFunction lua_tocfunction(lua_State *, int);
extern void lua_pushvalue(lua_State *, int);
extern void lua_pushnil(lua_State *);
extern void lua_pushnumber(lua_State *, double);
extern void lua_pushlstring(lua_State *, const char *, size_t);
extern void lua_pushboolean(lua_State *, int);
extern void lua_pushlightuserdata(lua_State *, void *);
extern void lua_pushcclosure(lua_State *, lua_CFunction, int);
extern void lua_createtable(lua_State *, int, int);
extern void lua_setfield(lua_State *, int, const char *);
extern void lua_rawset(lua_State *, int);
extern void lua_rawseti(lua_State *, int, int);
extern void lua_settop(lua_State *, int);
extern void lua_rawget(lua_State *, int);
extern void lua_call(lua_State *, int, int);
extern int lua_pcall(lua_State *, int, int, int);
extern int lua_toboolean(lua_State *, int);
extern int lua_getmetatable(lua_State *, int);
extern int lua_next(lua_State *, int);
extern int lua_error(lua_State *);
extern int luaL_error(lua_State *, const char *, ...);
extern ptrdiff_t luaL_optinteger(lua_State *, int, ptrdiff_t);
extern size_t lua_objlen(lua_State *, int);
extern int lua_sethook(lua_State *, lua_Hook, int, int);
extern lua_Hook lua_gethook(lua_State *);
extern int lua_gethookcount(lua_State *);
extern int lua_isnumber(lua_State *, int);
extern int lua_rawequal(lua_State *, int, int);
extern const char *lua_typename(lua_State *, int);
extern void lua_pushstring(lua_State *, const char *);
extern const char *lua_pushfstring(lua_State *, const char *, ...);
extern void *lua_newuserdata(lua_State *, size_t);
extern void lua_getfield(lua_State *, int, const char *);
extern void lua_getfenv(lua_State *, int);
extern void lua_insert(lua_State *, int);
extern void lua_replace(lua_State *, int);
extern int lua_isstring(lua_State *, int);
extern void lua_rawgeti(lua_State *, int, int);
extern lua_State *lua_tothread(lua_State *, int);
extern void lua_concat(lua_State *, int);
extern void luaL_where(lua_State *, int);
extern int lua_getinfo(lua_State *, const char *, lua_Debug *);
extern void luaL_checktype(lua_State *, int, int);
extern void luaL_checkany(lua_State *, int);
extern lua_Alloc lua_getallocf(lua_State *, void **);
extern void lua_setallocf(lua_State *, lua_Alloc, void *);
extern int luaL_argerror(lua_State *, int, const char *);
extern double luaL_checknumber(lua_State *, int);
extern const char *luaL_checklstring(lua_State *, int, size_t *);
extern int luaL_checkoption(lua_State *, int, const char *, const char *const[]);
extern void luaL_checkstack(lua_State *, int, const char *);
