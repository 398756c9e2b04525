import static org.apache.zookeeper.CreateMode.*;
import static org.apache.zookeeper.ZooDefs.Ids.*;

import java.util.*;
import java.util.concurrent.*;
import org.apache.zookeeper.*;
import org.apache.zookeeper.Watcher.WatcherType;
import org.apache.zookeeper.data.*;

/** Makes the calls of ZooKeeper's own client below a chroot, and prints what does not depend on the server. */
public class Calls {
    static ZooKeeper zk;
    static final Queue<String> events = new ConcurrentLinkedQueue<>();

    static String show(Object x) {
        if (x instanceof Stat s) {
            return List.of(s.getVersion(), s.getCversion(), s.getAversion(), s.getDataLength(), s.getNumChildren(), s.getEphemeralOwner() == zk.getSessionId(),
                s.getMzxid() > s.getCzxid(), s.getPzxid() > s.getCzxid()).toString();
        }
        if (x instanceof List<?> list) return list.stream().map(Calls::show).toList().toString();
        if (x instanceof byte[] b) return Arrays.toString(b);
        if (x instanceof OpResult.CreateResult r) return r.getPath().replace("/app", "") + " " + show(r.getStat());
        if (x instanceof OpResult.SetDataResult r) return show(r.getStat());
        if (x instanceof OpResult.GetDataResult r) return show(r.getData()) + show(r.getStat());
        if (x instanceof OpResult.GetChildrenResult r) return new TreeSet<>(r.getChildren()).toString();
        if (x instanceof OpResult.ErrorResult r) return "error " + r.getErr();
        if (x instanceof OpResult r) return "type " + r.getType();
        return String.valueOf(x).trim();
    }

    static void call(String name, Callable<Object> f) throws Exception {
        String result;
        try {
            result = show(f.call());
        } catch (KeeperException e) {
            result = e.code() + " " + show(e.getResults());
        }
        CountDownLatch told = new CountDownLatch(1); // events and callbacks share a thread
        zk.sync("/", (code, path, context) -> told.countDown(), null);
        told.await();
        System.out.println("> " + name + ": " + result + " " + events);
        events.clear();
    }

    public static void main(String[] args) throws Exception {
        Watcher note = e -> events.add(e.getType() + " " + e.getPath());
        byte[] data = {1, 2};
        try (ZooKeeper root = new ZooKeeper(args[0], 30000, e -> {})) {
            root.create("/app", null, OPEN_ACL_UNSAFE, PERSISTENT);
        }
        zk = new ZooKeeper(args[0] + "/app", 30000, e -> {});
        call("timeout", () -> show(zk.exists("/", false)) + zk.getSessionTimeout());
        call("absent", () -> zk.exists("/a", note));
        for (CreateMode mode : CreateMode.values()) {
            Stat stat = new Stat();
            call(mode.name(), () -> zk.create(mode == PERSISTENT ? "/a" : "/a/" + mode, data, OPEN_ACL_UNSAFE, mode, stat, mode.isTTL() ? 3600000 : -1) + show(stat));
        }
        call("children", () -> new TreeSet<>(zk.getChildren("/a", false)));
        call("watch", () -> zk.getChildren("/", note)); // before 3.9, a recursive watch of the same node would replace it
        call("below", () -> zk.getAllChildrenNumber("/"));
        call("ephemerals", () -> new TreeSet<>(zk.getEphemerals()));
        call("no data", () -> zk.getData("/", note, null));
        call("recursive", () -> { zk.addWatch("/a", e -> events.add("below: " + e.getType() + " " + e.getPath()), AddWatchMode.PERSISTENT_RECURSIVE); return null; });
        call("multi", () -> zk.multi(List.of(Op.create("/a/m", data, OPEN_ACL_UNSAFE, PERSISTENT), Op.check("/a/m", 0), Op.setData("/a", null, 0), Op.delete("/a/EPHEMERAL", -1))).size());
        call("results", () -> zk.multi(List.of(Op.create("/b", data, OPEN_ACL_UNSAFE, PERSISTENT), Op.setData("/b", data, 0), Op.create("/b/s", null, OPEN_ACL_UNSAFE, EPHEMERAL_SEQUENTIAL))));
        call("failed multi", () -> zk.multi(List.of(Op.delete("/a/m", 0), Op.check("/a", 7), Op.delete("/a", -1))));
        call("multi read", () -> zk.multi(List.of(Op.getData("/a/m"), Op.getChildren("/b"), Op.getData("/none"))));
        call("remove", () -> { zk.removeAllWatches("/a", WatcherType.Any, false); return zk.setData("/a/m", null, -1); });
        call("remove again", () -> { zk.removeAllWatches("/a", WatcherType.Any, false); return null; });
        call("no creator", () -> zk.create("/own", data, CREATOR_ALL_ACL, PERSISTENT));
        zk.addAuthInfo("digest", "ann:secret".getBytes());
        call("creator", () -> zk.create("/own", data, CREATOR_ALL_ACL, PERSISTENT));
        call("acl", () -> zk.getACL("/own", null));
        call("who", () -> new TreeSet<>(zk.whoAmI().stream().map(c -> c.getAuthScheme() + ":" + c.getUser()).toList()));
        call("set acl", () -> zk.setACL("/own", READ_ACL_UNSAFE, 0));
        call("read only", () -> zk.setData("/own", data, -1));
        call("ahead", () -> {
            for (int i = 0; i < 1500; i++) zk.create("/a/m/", data, OPEN_ACL_UNSAFE, PERSISTENT_SEQUENTIAL, (code, path, context, name) -> {}, null);
            return zk.exists("/a/m", false);
        });
        call("delete all", () -> ZKUtil.deleteRecursive(zk, "/a", 1000));
        call("end", () -> zk.exists("/", false));
        zk.close();
    }
}
