"""INFO memory. server/info/memory_usage.py computes most of the figures.

The interpreter has its own field, `used_memory_interpreter`. So `used_memory_startup` is 0, and
`mem_fragmentation_ratio` does not count the interpreter as fragmentation.
"""

from trivet_node.server.info.fields import Fields, ratio, size_fields
from trivet_node.server.info.memory_usage import MemoryOverview
from trivet_node.server.state import Server


def memory_info(server: Server) -> Fields:
    memory = MemoryOverview(server)
    return [
        *size_fields("used_memory", memory.used),
        *size_fields("used_memory_rss", memory.resident),
        *size_fields("used_memory_peak", memory.peak),
        ("used_memory_peak_perc", f"{100 * ratio(memory.used, memory.peak):.2f}%"),
        ("used_memory_overhead", str(memory.overhead())),
        # Tools subtract this field from used_memory, which leaves the interpreter out already.
        ("used_memory_startup", "0"),
        ("used_memory_dataset", str(memory.dataset())),
        ("used_memory_dataset_perc", f"{memory.dataset_percentage():.2f}%"),
        # Python's allocator has no such figures. Redis reports the same ones with the allocator of libc.
        ("allocator_allocated", str(memory.interpreter + memory.used)),
        ("allocator_active", str(memory.resident)),
        ("allocator_resident", str(memory.resident)),
        ("allocator_muzzy", "0"),
        *size_fields("total_system_memory", memory.system),
        *_script_fields(server),
        *size_fields("maxmemory", server.config.maxmemory),
        ("maxmemory_policy", server.config.maxmemory_policy),
        ("allocator_frag_ratio", f"{memory.fragmentation_ratio():.2f}"),
        ("allocator_frag_bytes", str(memory.fragmentation_bytes())),
        ("allocator_rss_ratio", "1.00"),
        ("allocator_rss_bytes", "0"),
        ("rss_overhead_ratio", "1.00"),
        ("rss_overhead_bytes", "0"),
        ("mem_fragmentation_ratio", f"{memory.fragmentation_ratio():.2f}"),
        ("mem_fragmentation_bytes", str(memory.fragmentation_bytes())),
        ("mem_not_counted_for_evict", str(memory.exempt())),
        ("mem_replication_backlog", str(memory.backlog)),
        ("mem_total_replication_buffers", str(memory.backlog + memory.held_for_replicas)),
        ("mem_clients_slaves", str(memory.replica_clients)),
        ("mem_clients_normal", str(memory.clients)),
        ("mem_cluster_links", str(memory.links)),
        ("mem_aof_buffer", str(server.aof.buffer.size_bytes)),
        ("mem_allocator", "pymalloc"),
        ("mem_overhead_db_hashtable_rehashing", "0"),
        ("active_defrag_running", "0"),
        ("lazyfree_pending_objects", str(server.keyspace.lazyfree.pending_objects())),
        ("lazyfreed_objects", str(int(server.keyspace.lazyfree.freed_objects))),
        ("used_memory_interpreter", str(memory.interpreter)),
        ("used_memory_rss_peak", str(memory.resident_peak)),
        ("mem_tracking_table", str(memory.tracking)),
        ("mem_search_indexes", str(memory.search)),
        ("mem_slot_imports", str(memory.imports)),
        ("mem_lazyfree_pending", str(memory.unfreed)),
        ("mem_snapshot_copies", str(memory.snapshot_copies)),
    ]


def _script_fields(server: Server) -> Fields:
    """Return the number of scripts and libraries, and the memory that they use."""
    registry = server.scripts
    for_scripts, for_libraries = registry.lua_memory_bytes()
    scripts, libraries = registry.script_bytes(), registry.library_bytes()
    (used_lua, used_lua_human) = size_fields("used_memory_lua", for_scripts)
    return [
        used_lua,
        ("used_memory_vm_eval", str(for_scripts)),
        used_lua_human,
        ("used_memory_scripts_eval", str(scripts)),
        ("number_of_cached_scripts", str(len(registry.scripts))),
        ("number_of_functions", str(registry.libraries.function_count())),
        ("number_of_libraries", str(len(registry.libraries.libraries))),
        ("used_memory_vm_functions", str(for_libraries)),
        *size_fields("used_memory_vm_total", for_scripts + for_libraries),
        ("used_memory_functions", str(libraries)),
        *size_fields("used_memory_scripts", scripts + libraries),
    ]
