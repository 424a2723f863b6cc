package org.springframework.cloud.zookeeper.discovery;

/** A payload with the name and the fields of Spring Cloud's. */
public class ZookeeperInstance {
    public String id;
    public String name;
    public java.util.Map<String, String> metadata;
}
