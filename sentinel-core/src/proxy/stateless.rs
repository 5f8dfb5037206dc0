//! Lists the commands that neither block nor leave anything behind on a connection, as of Redis 8.8 and Valkey 9.1.
//!
//! The list need not be complete. A connection that has used any other command is closed in a failover instead of moved.

/// `name` is in upper case. A name with a dot belongs to a module.
#[rustfmt::skip]
pub(super) fn is_stateless(name: &[u8]) -> bool {
    matches!(
        name,
        b"ACL" | b"APPEND" | b"ARCOUNT" | b"ARDEL" | b"ARDELRANGE" | b"ARGET" | b"ARGETRANGE" | b"ARGREP" | b"ARINFO"
        | b"ARINSERT" | b"ARLASTITEMS" | b"ARLEN" | b"ARMGET" | b"ARMSET" | b"ARNEXT" | b"AROP" | b"ARRING" | b"ARSCAN"
        | b"ARSEEK" | b"ARSET" | b"BGREWRITEAOF" | b"BGSAVE" | b"BITCOUNT" | b"BITFIELD" | b"BITFIELD_RO" | b"BITOP" | b"BITPOS"
        | b"CLUSTER" | b"CLUSTERSCAN" | b"COMMAND" | b"COMMANDLOG" | b"CONFIG" | b"COPY" | b"DBSIZE" | b"DEBUG" | b"DECR"
        | b"DECRBY" | b"DEL" | b"DELEX" | b"DELIFEQ" | b"DIGEST" | b"DUMP" | b"ECHO" | b"EXISTS" | b"EXPIRE" | b"EXPIREAT"
        | b"EXPIRETIME" | b"FAILOVER" | b"FCALL" | b"FCALL_RO" | b"FLUSHALL" | b"FLUSHDB" | b"FUNCTION" | b"GEOADD" | b"GEODIST"
        | b"GEOHASH" | b"GEOPOS" | b"GEORADIUS" | b"GEORADIUSBYMEMBER" | b"GEORADIUSBYMEMBER_RO" | b"GEORADIUS_RO" | b"GEOSEARCH"
        | b"GEOSEARCHSTORE" | b"GET" | b"GETBIT" | b"GETDEL" | b"GETEX" | b"GETRANGE" | b"GETSET" | b"HDEL" | b"HEXISTS"
        | b"HEXPIRE" | b"HEXPIREAT" | b"HEXPIRETIME" | b"HGET" | b"HGETALL" | b"HGETDEL" | b"HGETEX" | b"HINCRBY"
        | b"HINCRBYFLOAT" | b"HKEYS" | b"HLEN" | b"HMGET" | b"HMSET" | b"HOTKEYS" | b"HPERSIST" | b"HPEXPIRE" | b"HPEXPIREAT"
        | b"HPEXPIRETIME" | b"HPTTL" | b"HRANDFIELD" | b"HSET" | b"HSETEX" | b"HSETNX" | b"HSTRLEN" | b"HTTL" | b"HVALS"
        | b"INCR" | b"INCRBY" | b"INCRBYFLOAT" | b"INCREX" | b"INFO" | b"KEYS" | b"LASTSAVE" | b"LATENCY" | b"LCS" | b"LINDEX"
        | b"LINSERT" | b"LLEN" | b"LMOVE" | b"LMPOP" | b"LOLWUT" | b"LPOP" | b"LPOS" | b"LPUSH" | b"LPUSHX" | b"LRANGE" | b"LREM"
        | b"LSET" | b"LTRIM" | b"MEMORY" | b"MGET" | b"MIGRATE" | b"MODULE" | b"MOVE" | b"MSET" | b"MSETEX" | b"MSETNX"
        | b"OBJECT" | b"PERSIST" | b"PEXPIRE" | b"PEXPIREAT" | b"PEXPIRETIME" | b"PFADD" | b"PFCOUNT" | b"PFDEBUG" | b"PFMERGE"
        | b"PFSELFTEST" | b"PING" | b"PSETEX" | b"PTTL" | b"PUBLISH" | b"PUBSUB" | b"RANDOMKEY" | b"RENAME" | b"RENAMENX"
        | b"REPLICAOF" | b"RESTORE" | b"RESTORE-ASKING" | b"ROLE" | b"RPOP" | b"RPOPLPUSH" | b"RPUSH" | b"RPUSHX" | b"SADD"
        | b"SAVE" | b"SCARD" | b"SDIFF" | b"SDIFFSTORE" | b"SET" | b"SETBIT" | b"SETEX" | b"SETNX" | b"SETRANGE" | b"SHUTDOWN"
        | b"SINTER" | b"SINTERCARD" | b"SINTERSTORE" | b"SISMEMBER" | b"SLAVEOF" | b"SLOWLOG" | b"SMEMBERS" | b"SMISMEMBER"
        | b"SMOVE" | b"SORT" | b"SORT_RO" | b"SPOP" | b"SPUBLISH" | b"SRANDMEMBER" | b"SREM" | b"STRALGO" | b"STRLEN" | b"SUBSTR"
        | b"SUNION" | b"SUNIONSTORE" | b"SWAPDB" | b"TIME" | b"TOUCH" | b"TRIMSLOTS" | b"TTL" | b"TYPE" | b"UNLINK" | b"VADD"
        | b"VCARD" | b"VDIM" | b"VEMB" | b"VGETATTR" | b"VINFO" | b"VISMEMBER" | b"VLINKS" | b"VRANDMEMBER" | b"VRANGE" | b"VREM"
        | b"VSETATTR" | b"VSIM" | b"XACK" | b"XACKDEL" | b"XADD" | b"XAUTOCLAIM" | b"XCFGSET" | b"XCLAIM" | b"XDEL" | b"XDELEX"
        | b"XGROUP" | b"XIDMPRECORD" | b"XINFO" | b"XLEN" | b"XNACK" | b"XPENDING" | b"XRANGE" | b"XREVRANGE" | b"XSETID"
        | b"XTRIM" | b"ZADD" | b"ZCARD" | b"ZCOUNT" | b"ZDIFF" | b"ZDIFFSTORE" | b"ZINCRBY" | b"ZINTER" | b"ZINTERCARD"
        | b"ZINTERSTORE" | b"ZLEXCOUNT" | b"ZMPOP" | b"ZMSCORE" | b"ZPOPMAX" | b"ZPOPMIN" | b"ZRANDMEMBER" | b"ZRANGE"
        | b"ZRANGEBYLEX" | b"ZRANGEBYSCORE" | b"ZRANGESTORE" | b"ZRANK" | b"ZREM" | b"ZREMRANGEBYLEX" | b"ZREMRANGEBYRANK"
        | b"ZREMRANGEBYSCORE" | b"ZREVRANGE" | b"ZREVRANGEBYLEX" | b"ZREVRANGEBYSCORE" | b"ZREVRANK" | b"ZSCORE" | b"ZUNION"
        | b"ZUNIONSTORE"
    ) || name.contains(&b'.')
}
