package org.apache.dubbo.registry.zookeeper;

/** A payload with the name and the fields of Dubbo's. */
public class ZookeeperInstance {
    public String id;
    public String name;
    public java.util.Map<String, String> metadata;
}
